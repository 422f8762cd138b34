//! A mock agent for the tests of `rumord lock` that need no voters.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use axum::http::{Method, StatusCode, Uri};
use serde_json::json;
use support::{BOUND, own_address};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

pub(super) const TOKEN: u64 = 41;
/// A lease that neither ends nor is renewed within a test.
pub(super) const LONG_TTL: Duration = Duration::from_mins(5);
/// For tests that wait for a renewal or an expiry. A renewal may be 6 s late.
pub(super) const SHORT_TTL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Request {
    method: Method,
    pub(super) query: String,
    pub(super) body: String,
}

/// Serves one request at a time. Dropping it closes all its connections.
pub(super) struct MockAgent {
    pub(super) http: String,
    requests: mpsc::Receiver<Request>,
    _runtime: Runtime,
}

impl MockAgent {
    /// Grants and renews every lock for `ttl`, whatever the request asks for.
    pub(super) fn granting(ttl: Duration) -> Self {
        Self::start(ttl, 0, |_| StatusCode::OK)
    }

    /// Answers acquisitions and renewals with `status`, and accepts every release. The first
    /// `unanswered` connections are closed when their request arrives.
    pub(super) fn start(
        ttl: Duration,
        unanswered: usize,
        status: impl Fn(&Method) -> StatusCode + Send + Sync + 'static,
    ) -> Self {
        Self::serve(ttl, unanswered, Arc::new(status))
    }

    /// Not generic, so that the server is compiled only once.
    fn serve(
        ttl: Duration,
        unanswered: usize,
        status: Arc<dyn Fn(&Method) -> StatusCode + Send + Sync>,
    ) -> Self {
        let lock = json!({
            "name": "job", "token": TOKEN, "revision": TOKEN, "ttl_ms": ttl.as_secs() * 1000,
            "value": "", "member": "n1",
        });
        let (sender, requests) = mpsc::channel();
        let respond = move |method: Method, uri: Uri, body: String| {
            let _ = sender.send(Request {
                method: method.clone(),
                query: uri.query().unwrap_or_default().into(),
                body,
            });
            std::future::ready(match method {
                Method::DELETE => (StatusCode::NO_CONTENT, String::new()),
                _ => (status(&method), lock.to_string()),
            })
        };
        let router = axum::Router::new().route("/v1/locks/job", axum::routing::any(respond));

        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind(own_address())).unwrap();
        let http = listener.local_addr().unwrap().to_string();
        runtime.spawn(async move {
            for _ in 0..unanswered {
                listener.accept().await?.0.readable().await?;
            }
            axum::serve(listener, router).await
        });
        MockAgent {
            http,
            requests,
            _runtime: runtime,
        }
    }

    /// Waits for the next request with `method`, and skips the others.
    #[track_caller]
    pub(super) fn await_request(&self, method: &Method) -> Request {
        let mut requests = std::iter::from_fn(|| self.requests.recv_timeout(BOUND).ok()).take(100);
        let request = requests.find(|request| request.method == method);
        request.unwrap_or_else(|| panic!("no {method} request"))
    }

    /// Takes all requests so far, and returns those with `method`.
    pub(super) fn received(&self, method: &Method) -> Vec<Request> {
        let requests = self.requests.try_iter();
        Vec::from_iter(requests.filter(|request| request.method == method))
    }

    /// Asserts that the lock has been released since the last look at the requests.
    #[track_caller]
    pub(super) fn assert_released(&self) {
        let release = self.received(&Method::DELETE).pop().expect("a release");
        assert!(
            release.query.ends_with(&format!("&token={TOKEN}")),
            "{release:?}"
        );
    }
}
