//! The page at `/` in a real browser: chromium, steered through chromedriver.
//!
//! Needs the Debian packages chromium and chromium-driver. Without them the tests are skipped, and
//! say so; with `RUMORD_REQUIRE_TOOLS=1` they fail.

#[path = "../support/agent.rs"]
#[allow(dead_code, reason = "shared with other tests, which use other parts")]
mod agent;
mod browser;
mod cluster;
mod colours;
mod driver;
mod hostile;
mod keyboard;
mod large;
#[cfg(feature = "locks")]
mod locks;
mod mock;
mod names;
mod services;
