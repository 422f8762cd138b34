//! Fuzzes the configuration parser, which must return valid settings or a one-line error.

use std::path::Path;

use rumord::internals::daemon::settings::check_text_as;

/// The exit code for a bad configuration.
const BAD_CONFIGURATION: u8 = 78;

/// Checks a text as `rumord config check` does, in each format.
pub fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    for name in ["rumord.toml", "services.json", "services.hcl"] {
        check(Path::new(name), text);
    }
}

fn check(path: &Path, text: &str) {
    match check_text_as(path, text) {
        Ok(settings) => {
            assert_eq!(settings.protocol.check(), Ok(()));
            assert!(settings.tags.len() <= rumord::internals::member::TAGS_MAX);
        }
        Err(error) => {
            let message = error.to_string();
            assert!(!message.chars().any(char::is_control), "{message:?}");
            assert_eq!(error.exit_code(), BAD_CONFIGURATION);
        }
    }
}
