//! Fuzzes token, certificate and key files. Errors must be one line and must not leak secrets.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use rumord::internals::daemon::credentials::Credentials;
use rumord::internals::daemon::settings::HttpSecurity;

use super::cursor::Cursor;
use super::temp_dir::TempDir;

/// A token that no error may show.
const SECRET: &str = "secret-secret-secret-secret";

/// The first byte of an input that is a token file. Any even byte has this meaning.
pub const TOKEN_FILE: u8 = 0;
/// The first byte of an input that is a certificate chunk, a key chunk and the clients' authorities.
pub const TLS_FILES: u8 = 1;

/// Reads a token file or the three TLS files, depending on the first byte.
pub fn run(bytes: &[u8]) {
    let mut input = Cursor::new(bytes);
    let temp = TempDir::new();
    let file = |name: &str, bytes: &[u8]| -> Option<PathBuf> {
        let path = temp.0.join(name);
        fs::write(&path, bytes).expect("access a temporary file");
        let owner_only = fs::Permissions::from_mode(0o600);
        fs::set_permissions(&path, owner_only).expect("set permissions");
        Some(path)
    };

    if input.byte() % 2 == TOKEN_FILE {
        let with_secret = [input.rest(), b"\nholder:", SECRET.as_bytes()].concat();
        check_tokens(HttpSecurity {
            tokens: file("tokens", &with_secret),
            ..HttpSecurity::default()
        });
    } else {
        let certificate = input.chunk();
        let key = input.chunk();
        let files = HttpSecurity {
            certificate: file("certificate", certificate),
            key: file("key", key),
            client_ca: file("authorities", input.rest()),
            ..HttpSecurity::default()
        };
        if let Err(error) = Credentials::load(&files) {
            check_error(&error.to_string());
        }
    }
}

/// Loads a token file that ends with [`SECRET`], which must then be accepted but never shown.
fn check_tokens(files: HttpSecurity) {
    match Credentials::load(&files) {
        Ok(credentials) => {
            let tokens = credentials.tokens().expect("a token file was configured");
            assert!(tokens.principal_of(SECRET.as_bytes()).is_some());
            assert!(!format!("{credentials:?}").contains(SECRET));
        }
        Err(error) => check_error(&error.to_string()),
    }
}

fn check_error(message: &str) {
    assert!(!message.chars().any(char::is_control), "{message:?}");
    assert!(!message.contains(&SECRET[..12]), "an error leaked a token");
}
