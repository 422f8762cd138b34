//! Fuzzes the configuration parser, which must return valid settings or a one-line error.

use rumord::daemon::settings::check_text;

/// Checks a text as `rumord config check` does.
pub fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    match check_text(text) {
        Ok(settings) => {
            assert_eq!(settings.protocol.check(), Ok(()));
            assert!(settings.tags.len() <= rumord::member::METADATA_ENTRIES_MAX);
        }
        Err(error) => {
            let message = error.to_string();
            assert!(!message.chars().any(char::is_control), "{message:?}");
            assert_eq!(error.exit_code(), 78);
        }
    }
}
