//! The web page in Chromium, controlled through chromedriver.
//!
//! Needs the Debian packages chromium and chromium-driver. Run the tests with `--ignored`.

#![cfg(test)]

mod browser;
mod cluster;
mod colours;
mod driver;
mod events;
mod filters;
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
mod updates;
mod zones;
