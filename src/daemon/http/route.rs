//! An entry in the route table, from which both the router and the OpenAPI document are built.

use axum::extract::DefaultBodyLimit;
use axum::handler::Handler;
use axum::middleware::from_fn_with_state;
use axum::routing::{self, MethodRouter};

use super::extract::body::BODY_BYTES_MAX;
#[cfg(feature = "daemon")]
use super::middleware::guard::admit_write;
use super::middleware::idempotency::{Idempotency, KeyMode, once};
use super::openapi::Operation;
use super::state::App;

/// A handler and its documentation. Every method except GET counts as a write.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(super) handler: MethodRouter<App>,
    doc: fn() -> Operation,
    body_max: usize,
    /// `None` if idempotency keys are ignored.
    once: Option<KeyMode>,
}

macro_rules! constructors {
    ($($method:ident),*) => {$(
        pub(crate) fn $method<T: 'static>(
            path: &'static str,
            handler: impl Handler<T, App>,
            doc: fn() -> Operation,
        ) -> Self {
            Route {
                method: stringify!($method),
                path,
                handler: routing::$method(handler),
                doc,
                body_max: BODY_BYTES_MAX,
                once: Some(KeyMode::Leased),
            }
        }
    )*};
}

impl Route {
    constructors!(get, post, put, delete);

    pub(crate) fn body_limit(self, body_max: usize) -> Self {
        Route { body_max, ..self }
    }

    /// Marks a handler that stores the idempotency key in its own transaction.
    pub(crate) fn transactional(mut self) -> Self {
        self.once = Some(KeyMode::Transacted);
        self
    }

    /// Marks a write that is executed every time, even with an idempotency key.
    #[cfg(feature = "locks")]
    pub(crate) fn never_replayed(self) -> Self {
        Route { once: None, ..self }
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
    #[cfg(feature = "daemon")]
    pub(crate) fn into_service(self, app: &App) -> MethodRouter<App> {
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
