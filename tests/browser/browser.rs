//! Helpers for inspecting and operating the page.

use std::fs;
use std::path::Path;
use std::time::Duration;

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
    /// Opens the overview of the node that serves HTTP at `address`.
    pub fn open(address: &str) -> Self {
        Self::open_at(address, "")
    }

    /// Like [`open`](Self::open), with a `fragment` such as `#/members`.
    pub fn open_at(address: &str, fragment: &str) -> Self {
        let browser = Browser {
            driver: Driver::start(),
            origin: format!("http://{address}"),
        };
        let url = json!({"url": format!("{}/{fragment}", browser.origin)});
        browser.driver.post("/url", &url);
        browser
    }

    /// Opens the page in another window, which becomes the current one. Returns its handle.
    pub fn open_window(&self, fragment: &str) -> Value {
        let window = self.driver.post("/window/new", &json!({"type": "window"}));
        self.switch_to(&window["handle"]);
        let url = json!({"url": format!("{}/{fragment}", self.origin)});
        self.driver.post("/url", &url);
        window["handle"].clone()
    }

    pub fn switch_to(&self, handle: &Value) {
        self.driver.post("/window", &json!({"handle": handle}));
    }

    pub fn reload(&self) {
        self.driver.post("/refresh", &json!({}));
    }

    pub fn back(&self) {
        self.driver.post("/back", &json!({}));
    }

    /// Follows a link within the page, and waits until the page has handled it.
    pub fn visit(&self, fragment: &str) {
        self.eval(&format!(
            "new Promise((done) => {{
              if (location.hash === {fragment:?}) done();
              addEventListener('hashchange', () => done(), {{ once: true }});
              location.hash = {fragment:?};
            }})"
        ));
    }

    /// Clicks an element with the mouse, which fails if it is hidden or covered.
    pub fn click(&self, selector: &str) {
        self.wait_for(&format!(
            "document.querySelector({selector:?})?.checkVisibility() === true"
        ));
        let query = json!({"using": "css selector", "value": selector});
        let found = self.driver.post("/element", &query);
        let id = found.as_object().unwrap().values().next().unwrap();
        let path = format!("/element/{}/click", id.as_str().unwrap());
        self.driver.post(&path, &json!({}));
    }

    /// Waits until a visible element that matches `selector` contains `text`.
    pub fn wait_for_text(&self, selector: &str, text: &str) {
        self.wait_for(&format!(
            "[...document.querySelectorAll({selector:?})]
              .some((it) => it.checkVisibility() && it.textContent.includes({text:?}))"
        ));
    }

    /// Waits until the elements that match `selector` have exactly these `texts`.
    pub fn wait_for_texts(&self, selector: &str, texts: &[&str]) {
        self.wait_for(&format!(
            "JSON.stringify([...document.querySelectorAll({selector:?})]
              .map((it) => it.textContent)) === JSON.stringify({texts:?})"
        ));
    }

    /// Waits two frames, because one may have been in progress before a change.
    pub fn settle(&self) {
        self.eval(
            "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))",
        );
    }

    /// The processor time that the page's main thread has used since the first call.
    pub fn busy_time(&self) -> Duration {
        let clock = json!({"timeDomain": "threadTicks"});
        self.driver.devtools("Performance.enable", &clock);
        let answer = self.driver.devtools("Performance.getMetrics", &json!({}));
        let mut metrics = answer["metrics"].as_array().unwrap().iter();
        let tasks = metrics.find(|metric| metric["name"] == "TaskDuration");
        Duration::from_secs_f64(tasks.unwrap()["value"].as_f64().unwrap())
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

    /// Sets the time zone, such as `Asia/Tehran`.
    pub fn set_time_zone(&self, zone: &str) {
        self.driver.devtools(
            "Emulation.setTimezoneOverride",
            &json!({"timezoneId": zone}),
        );
    }

    /// Limits the speed of downloads.
    pub fn throttle(&self, bytes_per_second: u32) {
        let conditions = json!({
            "offline": false, "latency": 0, "downloadThroughput": bytes_per_second, "uploadThroughput": -1,
        });
        self.driver.devtools("Network.enable", &json!({}));
        self.driver
            .devtools("Network.emulateNetworkConditions", &conditions);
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
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false,
        });
        self.driver
            .devtools("Emulation.setDeviceMetricsOverride", &size);
    }

    /// Saves `NAME.png` in the directory `RUMORD_SCREENSHOTS`, if that variable is set.
    pub fn screenshot(&self, name: &str) {
        let Some(dir) = std::env::var_os("RUMORD_SCREENSHOTS") else {
            return;
        };
        let path = Path::new(&dir).join(format!("{name}.png"));
        self.settle();
        let shot = self
            .driver
            .devtools("Page.captureScreenshot", &json!({"format": "png"}));
        let png = BASE64.decode(shot["data"].as_str().unwrap());
        fs::write(path, png.unwrap()).unwrap();
    }

    /// Asserts that there were no console messages or requests to other origins. `lost` permits
    /// connection errors, and the 503 of a node that is not ready yet.
    pub fn assert_clean(&self, lost: bool) {
        let entries = self.driver.post("/se/log", &json!({"type": "browser"}));
        let complaints = entries.as_array().unwrap().iter().filter(|entry| {
            let away = entry["message"]
                .as_str()
                .is_some_and(|text| text.contains("net::ERR_") || text.contains("/readyz"));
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
