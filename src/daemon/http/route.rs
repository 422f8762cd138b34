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
    once: KeyMode,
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
                once: KeyMode::Leased,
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
        self.once = KeyMode::Transacted;
        self
    }

    fn is_write(&self) -> bool {
        self.method != "get"
    }

    pub(crate) fn operation(&self) -> Operation {
        let operation = (self.doc)();
        if self.is_write() {
            operation.write()
        } else {
            operation
        }
    }

    /// The handler, wrapped in access control and idempotency if it is a write.
    #[cfg(feature = "daemon")]
    pub(crate) fn into_service(self, app: &App) -> MethodRouter<App> {
        if !self.is_write() {
            return self.handler;
        }
        let rule = Idempotency {
            app: app.clone(),
            once: self.once,
            body_max: self.body_max,
        };
        self.handler
            .layer(DefaultBodyLimit::max(self.body_max))
            .route_layer(from_fn_with_state(rule, once))
            .route_layer(from_fn_with_state(app.clone(), admit_write))
    }
}
