//! Refuses the query parameters that a route's OpenAPI operation does not list, so that a misspelt filter does not
//! match everything.

use std::sync::{Arc, OnceLock};

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::middleware::map_request_with_state;
use axum::routing::MethodRouter;

use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, QueryNames};

/// The query parameters of one route.
#[derive(Clone)]
pub(crate) struct KnownParameters {
    doc: fn() -> Operation,
    /// The first request with a query fills this, so that a start builds no operation.
    names: Arc<OnceLock<QueryNames>>,
}

impl KnownParameters {
    pub(crate) fn of(doc: fn() -> Operation) -> Self {
        let names = Arc::default();
        KnownParameters { doc, names }
    }

    pub(crate) fn check(&self, uri: &Uri) -> Result<(), ApiError> {
        if uri.query().is_none() {
            return Ok(());
        }
        match self.names.get_or_init(|| (self.doc)().into_query_names()) {
            QueryNames::Any => Ok(()),
            QueryNames::Only(names) => Parameters::of(uri)?.refuse_unknown(names),
        }
    }

    /// Checks every request before it reaches `handler`.
    pub(crate) fn guard<S: Clone + Send + Sync + 'static>(
        self,
        handler: MethodRouter<S>,
    ) -> MethodRouter<S> {
        handler.route_layer(map_request_with_state(self, check_request))
    }
}

async fn check_request(
    State(known): State<KnownParameters>,
    request: Request,
) -> Result<Request, ApiError> {
    known.check(request.uri())?;
    Ok(request)
}
