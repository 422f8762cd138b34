//! The web page in Chromium, controlled through chromedriver.
//!
//! Needs the Debian packages chromium and chromium-driver. Without them the tests are skipped;
//! with `RUMORD_REQUIRE_TOOLS=1` they fail.

#![cfg(test)]

mod browser;
mod cluster;
mod colours;
mod driver;
mod hostile;
mod incidents;
mod keyboard;
mod large;
mod layout;
#[cfg(feature = "locks")]
mod locks;
mod mock;
mod names;
mod navigation;
mod overview;
mod scenes;
mod services;
mod tokens;
mod zones;
