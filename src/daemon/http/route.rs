//! An entry in the route table, from which both the router and the OpenAPI document are built.

use axum::extract::DefaultBodyLimit;
use axum::handler::Handler;
use axum::middleware::from_fn_with_state;
use axum::routing::{self, MethodRouter};

use super::agent::Agent;
use super::extract::body::BODY_BYTES_MAX;
use super::middleware::guard::admit_write;
use super::middleware::idempotency::{Idempotency, KeyMode, once};
use super::openapi::Operation;

/// A handler and its documentation. Every method except GET counts as a write.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    handler: MethodRouter<Agent>,
    doc: fn() -> Operation,
    body_max: usize,
    /// `None` if idempotency keys are ignored.
    once: Option<KeyMode>,
}

macro_rules! constructors {
    ($($method:ident),*) => {$(
        pub(crate) fn $method<T: 'static>(
            path: &'static str,
            handler: impl Handler<T, Agent>,
            doc: fn() -> Operation,
        ) -> Self {
            Route::new(stringify!($method), path, routing::$method(handler), doc)
        }
    )*};
}

impl Route {
    constructors!(get, post, put, delete);

    pub(super) fn new(
        method: &'static str,
        path: &'static str,
        handler: MethodRouter<Agent>,
        doc: fn() -> Operation,
    ) -> Self {
        Route {
            method,
            path,
            handler,
            doc,
            body_max: BODY_BYTES_MAX,
            once: Some(KeyMode::Leased),
        }
    }

    pub(crate) fn body_limit(self, body_max: usize) -> Self {
        Route { body_max, ..self }
    }

    /// Sets how idempotency keys are recorded. With `None`, the write is executed every time.
    pub(crate) fn keys(self, once: Option<KeyMode>) -> Self {
        Route { once, ..self }
    }

    fn is_write(&self) -> bool {
        self.method != "get"
    }

    pub(crate) fn operation(&self) -> Operation {
        let operation = (self.doc)();
        match (self.is_write(), self.once) {
            (true, Some(_)) => operation.write().idempotent(),
            (true, None) => operation.write(),
            (false, _) => operation,
        }
    }

    /// The handler, wrapped in access control and idempotency if it is a write.
    pub(crate) fn into_service(self, app: &Agent) -> MethodRouter<Agent> {
        if !self.is_write() {
            return self.handler;
        }
        let mut handler = self.handler.layer(DefaultBodyLimit::max(self.body_max));
        if let Some(mode) = self.once {
            let rule = Idempotency {
                app: app.clone(),
                once: mode,
                body_max: self.body_max,
            };
            handler = handler.route_layer(from_fn_with_state(rule, once));
        }
        handler.route_layer(from_fn_with_state(app.clone(), admit_write))
    }
}
