//! Everything about Consul's formats and routes.
//!
//! | Module | Contents |
//! |---|---|
//! | [`definitions`] | Services and checks in JSON and HCL, from requests and files |
//! | [`files`], [`optional`] | Files of definitions among an agent's settings |
//! | [`options`] | The conversion of a Consul agent's options, for an import |
//! | [`mod@routes`] | The service discovery part of Consul's HTTP API |

pub(super) mod definitions;
pub(super) mod files;
mod optional;
pub(super) mod options;
pub(super) mod routes;

pub(super) use self::routes::{ConsulQuery, routes, unsupported};
