//! Waits on behalf of a client. A wait ends when the server stops, the client closes its side of
//! the connection, or its token is revoked. Nothing else that a request does is interrupted.

pub(crate) mod blocking;

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::{FromRef, FromRequestParts};
use axum::http::request::Parts;
use tokio::sync::watch;

use super::error::ApiError;
use super::state::App;

/// A request extension that becomes true when the client has closed its sending side.
#[derive(Clone)]
pub(crate) struct Hangup(pub(crate) watch::Receiver<bool>);

/// A request extension whose futures complete when the request has lost its authorization.
#[derive(Clone)]
pub(crate) struct Revocation(pub(crate) Arc<dyn Fn() -> Revoked + Send + Sync>);

type Revoked = Pin<Box<dyn Future<Output = ApiError> + Send>>;

/// The client of one request.
pub(crate) struct Caller {
    pub(crate) app: App,
    hangup: Option<Hangup>,
    revocation: Option<Revocation>,
}

impl<S: Sync> FromRequestParts<S> for Caller
where
    App: FromRef<S>,
{
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, !> {
        Ok(Caller {
            app: App::from_ref(state),
            hangup: parts.extensions.remove(),
            revocation: parts.extensions.remove(),
        })
    }
}

impl Caller {
    /// Awaits `wait`, and counts against the server's limit on waiting requests meanwhile. Returns `None` if the client
    /// hangs up or the server stops. Fails if the limit is reached or the token is revoked.
    pub(crate) fn block<T>(
        &self,
        wait: impl Future<Output = T>,
    ) -> impl Future<Output = Result<Option<T>, ApiError>> {
        // `wait` is boxed before the async block. The future of an `async fn` would reserve room for it twice, even in
        // requests that never wait.
        let wait = Box::pin(wait);
        async move {
            let _permit = self.app.budgets.hold(&self.app.budgets.blocked)?;
            tokio::select! {
                biased;
                interrupted = self.interrupted() => interrupted.map(|()| None),
                value = wait => Ok(Some(value)),
            }
        }
    }

    /// Completes when the request must stop waiting, with an error if it has lost its authorization.
    pub(crate) async fn interrupted(&self) -> Result<(), ApiError> {
        // Without its extension, each of these yields `None`, which disables its branch below.
        let revoked = async { Some(self.revocation.as_ref()?.0().await) };
        let hung_up = async {
            // An error means that the connection has ended.
            let _ = self
                .hangup
                .clone()?
                .0
                .wait_for(|&has_hung_up| has_hung_up)
                .await;
            Some(())
        };
        tokio::select! {
            biased;
            Some(error) = revoked => Err(error),
            Some(()) = hung_up => Ok(()),
            () = self.app.stopping() => Ok(()),
        }
    }
}
