//! An entry in the route table, from which both the router and the OpenAPI document are built.

use axum::handler::Handler;
use axum::middleware::from_fn_with_state;
use axum::routing::MethodRouter;
use axum::{Extension, routing};

use super::access::anonymous::Restriction;
use super::agent::Agent;
use super::extract::body::{BODY_BYTES_MAX, BodyLimit};
use super::middleware::guard::admit_write;
use super::middleware::idempotency::{Idempotency, KeyMode, once};
use super::middleware::parameters::KnownParameters;
use super::middleware::scope::{Requirement, authorize};
use super::openapi::Operation;
use crate::daemon::credentials::scope::Scope;
use crate::daemon::settings::HttpReads;

/// A handler with its scope and documentation. Every method except GET counts as a write.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    /// `None` only for a read that never needs credentials.
    pub(crate) scope: Option<Scope>,
    /// Set if the route needs a credential where others accept the client's address alone. That holds for `Private`
    /// reads from beyond loopback, by default, and for `Privileged` writes from anywhere.
    pub(crate) restriction: Option<Restriction>,
    is_consul: bool,
    handler: MethodRouter<Agent>,
    /// Builds the route's OpenAPI description, which also lists the query parameters that it accepts.
    doc: fn() -> Operation,
    body_max: usize,
    /// How the key of an `Idempotency-Key` header is recorded, so that a retried write runs only once. With `Leased`,
    /// the middleware claims it before the handler runs. With `Transacted`, the handler stores it together with its
    /// effect. With `None`, it is ignored.
    key_mode: Option<KeyMode>,
}

macro_rules! write_constructors {
    ($($method:ident),*) => {$(
        pub(crate) fn $method<T: 'static>(
            scope: Scope,
            path: &'static str,
            handler: impl Handler<T, Agent>,
            doc: fn() -> Operation,
        ) -> Self {
            Route::new(scope, stringify!($method), path, routing::$method(handler), doc)
        }
    )*};
}

impl Route {
    write_constructors!(post, put, delete);

    /// A read, which has the scope [`Scope::Read`].
    pub(crate) fn get<T: 'static>(
        path: &'static str,
        handler: impl Handler<T, Agent>,
        doc: fn() -> Operation,
    ) -> Self {
        Route::new(Scope::Read, "get", path, routing::get(handler), doc)
    }

    pub(crate) fn new(
        scope: Scope,
        method: &'static str,
        path: &'static str,
        handler: MethodRouter<Agent>,
        doc: fn() -> Operation,
    ) -> Self {
        Route {
            method,
            path,
            scope: Some(scope),
            restriction: None,
            is_consul: false,
            handler,
            doc,
            body_max: BODY_BYTES_MAX,
            key_mode: Some(KeyMode::Leased),
        }
    }

    pub(crate) fn body_limit(self, body_max: usize) -> Self {
        Route { body_max, ..self }
    }

    /// Passes `shared`, such as a limit, to the handler as an extension.
    pub(crate) fn with(self, shared: &(impl Clone + Send + Sync + 'static)) -> Self {
        let handler = self.handler.route_layer(Extension(shared.clone()));
        Route { handler, ..self }
    }

    /// Accepts a token in the query parameter `token` and ignores unknown parameters, as Consul does.
    pub(crate) fn like_consul(self) -> Self {
        Route {
            is_consul: true,
            ..self
        }
    }

    /// Sets how idempotency keys are recorded. With `None`, the write is executed every time.
    pub(crate) fn keys(self, key_mode: Option<KeyMode>) -> Self {
        Route { key_mode, ..self }
    }

    fn is_write(&self) -> bool {
        self.method != "get"
    }

    pub(crate) fn operation(&self) -> Operation {
        let operation = match self.scope {
            Some(scope) => {
                let allows_anonymous = self.restriction != Some(Restriction::Privileged);
                (self.doc)().scope(scope, !self.is_write(), allows_anonymous)
            }
            None => (self.doc)(),
        };
        match (self.is_write(), self.key_mode) {
            (true, Some(_)) => operation.write().idempotent(),
            (true, None) => operation.write(),
            (false, _) => operation,
        }
    }

    /// The handler behind its middleware. A request passes access control, then idempotency if it is a write, and
    /// then the check of its query. A replay therefore needs the scope too.
    pub(crate) fn into_service(self, app: &Agent) -> MethodRouter<Agent> {
        let is_read = !self.is_write();
        // `known.guard` refuses query parameters that the route's documentation does not list.
        let known = KnownParameters::of(self.doc);
        let mut handler = match self.key_mode {
            _ if self.is_consul => self.handler,
            // Such a handler checks the query itself, because it stores its refusals under the key too.
            Some(KeyMode::Transacted) => self.handler.route_layer(Extension(known)),
            Some(KeyMode::Leased) | None => known.guard(self.handler),
        };

        // The setting `http_reads` decides which reads need no credentials.
        let is_open = match app.access.reads {
            HttpReads::Auto => self.restriction.is_none(),
            HttpReads::Open => true,
            HttpReads::Authenticated => false,
        };
        if is_read && is_open {
            return handler;
        }
        let Some(scope) = self.scope else {
            return handler;
        };
        let required = Requirement {
            app: app.clone(),
            scope,
            is_read,
            restriction: self.restriction,
            token_in_query: self.is_consul,
        };
        let authorize = from_fn_with_state(required, authorize);
        if is_read {
            return handler.route_layer(authorize);
        }

        // Each layer wraps the earlier ones, so they are added in reverse order. A request first meets `admit_write`,
        // which refuses disabled and cross-origin writes, then `authorize`, and then `once`, which handles its key.
        handler = handler.layer(Extension(BodyLimit(self.body_max)));
        if let Some(mode) = self.key_mode {
            let rule = Idempotency {
                app: app.clone(),
                once: mode,
                body_max: self.body_max,
            };
            handler = handler.route_layer(from_fn_with_state(rule, once));
        }
        handler
            .route_layer(authorize)
            .route_layer(from_fn_with_state(
                (app.clone(), self.restriction),
                admit_write,
            ))
    }
}
