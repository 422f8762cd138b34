//! Bearer tokens and TLS certificates for the HTTP API, loaded from files and reloaded on SIGHUP.
//!
//! Each file is reloaded atomically: if it is invalid, its previous contents stay in use.

mod admin;
mod client_verifier;
pub(crate) mod expiry;
pub(super) mod identity;
pub(crate) mod keyring;
mod login;
mod pem;
pub(crate) mod redact;
pub(super) mod scope;
pub(crate) mod secret;
mod server;
pub(super) mod server_files;
pub(crate) mod tls;
pub(crate) mod tokens;

pub(crate) use self::admin::AdminToken;
pub(crate) use self::login::Login;
pub use self::server::Credentials;
