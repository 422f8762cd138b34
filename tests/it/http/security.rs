//! HTTP security: tokens, certificates and slow clients.

mod files;
mod scopes;
mod secrets;
mod slow;
mod tls;
mod tokens;
