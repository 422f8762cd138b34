//! A check as a user writes it, before validation.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use thiserror::Error;
use utoipa::ToSchema;

use crate::connector::Endpoint;
use crate::connector::tls::Tls;
use crate::member::Health;

/// A field of a definition that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{field}: {problem}")]
pub(crate) struct InvalidField {
    /// The field's name in [`CheckSpec`].
    pub(crate) field: &'static str,
    pub(crate) problem: String,
}

impl InvalidField {
    pub(crate) fn new(field: &'static str, problem: impl Into<String>) -> Self {
        let problem = problem.into();
        InvalidField { field, problem }
    }
}

pub(super) fn endpoint(field: &'static str, text: &str) -> Result<Endpoint, InvalidField> {
    Endpoint::parse(text).ok_or_else(|| {
        let problem = format!("expected HOST:PORT, such as \"localhost:8080\", not {text:?}");
        InvalidField::new(field, problem)
    })
}

/// A health check. Exactly one of `http`, `tcp`, `grpc`, `command` and `ttl` is required.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CheckSpec {
    /// Identifies the check within its node.
    pub(crate) id: Option<String>,
    /// The display name.
    pub(crate) name: Option<String>,
    /// Free text for operators.
    pub(crate) notes: Option<String>,
    /// The initial state, which `rise` and `fall` then apply to. By default the check is critical
    /// until its first result.
    pub(crate) status: Option<Health>,
    /// A URL to request. 2xx is passing, 429 is warning and anything else is critical.
    pub(crate) http: Option<String>,
    /// The HTTP method. The default is GET.
    pub(crate) method: Option<String>,
    /// HTTP request headers, each with a list of values.
    pub(crate) headers: BTreeMap<String, Vec<String>>,
    /// The HTTP request body.
    pub(crate) body: Option<String>,
    /// Treats an HTTP redirect as the final response.
    pub(crate) disable_redirects: bool,
    /// A `HOST:PORT` that must accept a TCP connection.
    pub(crate) tcp: Option<String>,
    /// A `HOST:PORT` or `HOST:PORT/SERVICE` that implements gRPC health checking.
    pub(crate) grpc: Option<String>,
    /// Connects to the gRPC server with TLS.
    pub(crate) grpc_use_tls: bool,
    /// The name to expect in the server's certificate, if it is not the host.
    pub(crate) tls_server_name: Option<String>,
    /// Accepts any server certificate.
    pub(crate) tls_skip_verify: bool,
    /// A program and its arguments. Only settings files may set this.
    pub(crate) command: Option<Vec<String>>,
    /// The service reports its own state, and becomes critical after this long without a report.
    pub(crate) ttl: Option<String>,
    /// The time between runs, such as `500ms`. The default is `10s`.
    pub(crate) interval: Option<String>,
    /// The time limit of one run. The default is `10s`.
    pub(crate) timeout: Option<String>,
    /// Consecutive successes needed to recover. The default is 1.
    pub(crate) rise: Option<u32>,
    /// Consecutive failures needed to become critical. The default is 1.
    pub(crate) fall: Option<u32>,
    /// Deregisters the instance after the check has been critical for this long.
    pub(crate) deregister_after: Option<String>,
}

impl CheckSpec {
    pub(super) fn tls(&self) -> Result<Tls, InvalidField> {
        let name = self.tls_server_name.clone().map(TryFrom::try_from);
        let invalid = |_| InvalidField::new("tls_server_name", "expected a host name");
        Ok(Tls {
            server_name: name.transpose().map_err(invalid)?,
            skip_verify: self.tls_skip_verify,
        })
    }
}
