//! The HTTP interface among strangers: tokens, certificates, and clients that mean no good.

mod files;
mod slow;
mod tls;
mod tokens;
