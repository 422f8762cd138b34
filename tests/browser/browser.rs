//! Helpers for inspecting and operating the page.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde_json::{Value, json};
use support::poll;

use crate::driver::Driver;

/// WebDriver key codes.
pub const ENTER: char = '\u{e007}';
pub const ESCAPE: char = '\u{e00c}';
pub const TAB: char = '\u{e004}';
pub const DOWN: char = '\u{e015}';
pub const HOME: char = '\u{e011}';
pub const END: char = '\u{e010}';

/// A browser with one page.
pub struct Browser {
    driver: Driver,
    /// The only origin that the page may contact.
    origin: String,
}

impl Browser {
    /// Opens the page of the node that serves HTTP at `address`; `None` without a browser.
    pub fn open(address: &str) -> Option<Self> {
        let browser = Browser {
            driver: Driver::start()?,
            origin: format!("http://{address}"),
        };
        browser.load();
        Some(browser)
    }

    /// Loads or reloads the page.
    pub fn load(&self) {
        let url = json!({"url": format!("{}/", self.origin)});
        self.driver.post("/url", &url);
    }

    /// Evaluates a JavaScript expression.
    pub fn eval(&self, expression: &str) -> Value {
        let question = json!({
            "expression": expression, "returnByValue": true, "awaitPromise": true,
        });
        let answer = self.driver.devtools("Runtime.evaluate", &question);
        assert!(
            answer.get("exceptionDetails").is_none(),
            "{expression}: {answer:#}"
        );
        answer["result"]["value"].clone()
    }

    /// Evaluates an expression that yields a string.
    pub fn text(&self, expression: &str) -> String {
        let value = self.eval(expression);
        value
            .as_str()
            .map(str::to_owned)
            .unwrap_or_else(|| panic!("{expression}: {value}"))
    }

    /// Waits until the expression is true.
    pub fn wait_for(&self, expression: &str) {
        poll(&format!("{expression}\n{}", self.origin), || {
            (self.eval(expression) == true).then_some(())
        });
    }

    /// Types keys, one after the other.
    pub fn keys(&self, keys: impl IntoIterator<Item = char>) {
        let strokes = keys
            .into_iter()
            .flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({"type": kind, "value": key})));
        let strokes: Vec<_> = strokes.collect();
        let actions = json!({"actions": [{"type": "key", "id": "keys", "actions": strokes}]});
        self.driver.post("/actions", &actions);
    }

    /// Emulates the system's colour scheme and motion preferences.
    pub fn prefer(&self, scheme: &str, motion: &str) {
        let features = json!({"features": [
            {"name": "prefers-color-scheme", "value": scheme},
            {"name": "prefers-reduced-motion", "value": motion},
        ]});
        self.driver
            .devtools("Emulation.setEmulatedMedia", &features);
    }

    /// Sets the viewport size in CSS pixels.
    pub fn resize(&self, width: u32, height: u32) {
        let size = json!({
            "width": width, "height": height, "deviceScaleFactor": 2, "mobile": false,
        });
        self.driver
            .devtools("Emulation.setDeviceMetricsOverride", &size);
    }

    /// Saves `NAME.png` in the directory `RUMORD_SCREENSHOTS`, if that variable is set. The
    /// README's picture is `screenshot.png`.
    pub fn screenshot(&self, name: &str, width: u32, height: u32) {
        let Some(dir) = std::env::var_os("RUMORD_SCREENSHOTS") else {
            return;
        };
        let path = Path::new(&dir).join(format!("{name}.png"));
        self.prefer("light", "reduce");
        self.resize(width, height);
        // Wait two frames, because one may be in progress at the old size.
        self.eval(
            "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))",
        );
        let shot = self
            .driver
            .devtools("Page.captureScreenshot", &json!({"format": "png"}));
        let png = BASE64.decode(shot["data"].as_str().unwrap());
        fs::write(path, png.unwrap()).unwrap();
    }

    /// Asserts that there were no console messages or requests to other origins. `lost` permits
    /// connection errors.
    pub fn assert_clean(&self, lost: bool) {
        let entries = self.driver.post("/se/log", &json!({"type": "browser"}));
        let complaints = entries.as_array().unwrap().iter().filter(|entry| {
            let away = entry["message"]
                .as_str()
                .is_some_and(|text| text.contains("net::ERR_"));
            !(lost && away)
        });
        let complaints: Vec<_> = complaints.collect();
        assert!(complaints.is_empty(), "{complaints:#?}");
        let own = format!("{}/", self.origin);
        let (here, elsewhere): (Vec<_>, Vec<_>) = self
            .requests()
            .into_iter()
            .partition(|url| url.starts_with(&own));
        assert!(!here.is_empty(), "no request was logged");
        assert!(elsewhere.is_empty(), "{elsewhere:#?}");
    }

    /// The URLs requested since the last call.
    fn requests(&self) -> Vec<String> {
        let entries = self.driver.post("/se/log", &json!({"type": "performance"}));
        let entries = entries.as_array().unwrap();
        entries.iter().filter_map(request).collect()
    }
}

/// The URL in a performance log entry, unless the browser itself requested it.
fn request(entry: &Value) -> Option<String> {
    let event: Value = serde_json::from_str(entry["message"].as_str()?).ok()?;
    let event = &event["message"];
    let document = event["params"]["documentURL"].as_str()?;
    let own = document.starts_with("chrome:") || document.starts_with("data:,");
    let wanted = event["method"] == "Network.requestWillBeSent" && !own;
    let url = event["params"]["request"]["url"].as_str()?;
    wanted.then(|| url.to_owned())
}
