//! HTTP security: tokens, certificates and slow clients.

mod files;
mod slow;
mod tls;
mod tokens;
