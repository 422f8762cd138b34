//! Calls the servers with reqwest and with tonic.
//!
//! A failed attempt is retried on another server. That is correct only because a greeting is safe to repeat:
//! the first server may have handled the call before it failed.

use std::net::SocketAddr;
use std::time::Duration;

use axum::http::{Request, Response};
use rumord::FollowedService;
use rumord::node::Endpoint;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::balance::p2c::Balance;
use tower::buffer::Buffer;
use tower::load::{CompleteOnResponse, PendingRequestsDiscover};
use tower::util::BoxCloneService;
use tower::{BoxError, ServiceExt};

use crate::cluster::Cluster;
use crate::grpc::Person;
use crate::grpc::greeter_client::GreeterClient;
use crate::{Result, SERVICE};

const CALL_PERIOD: Duration = Duration::from_millis(100);
/// A frozen server never answers, and tower's balancer waits for as long as there is no instance.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum servers that a call picks, which limits the load that retries add.
const PICKS_MAX: usize = 2;
/// Maximum calls that wait for the balancer.
const QUEUED_CALLS_MAX: usize = 1024;

type Balanced = BoxCloneService<Request<Body>, Response<Body>, Status>;

pub async fn run(cluster: &Cluster, stop: impl Future<Output = ()>) -> Result<()> {
    tokio::select! {
        () = stop => Ok(()),
        outcome = keep_calling(cluster.follow(SERVICE)) => outcome,
    }
}

async fn keep_calling(servers: FollowedService) -> Result<()> {
    let http = reqwest::Client::builder().no_proxy().build()?;
    let grpc = GreeterClient::new(balanced_channel(&servers));

    eprintln!("waiting for a server");
    servers.wait_for(1).await?;

    loop {
        tokio::spawn(report("http", call_http(http.clone(), servers.clone())));
        tokio::spawn(report("grpc", call_grpc(grpc.clone(), servers.clone())));
        sleep(CALL_PERIOD).await;
    }
}

async fn report(protocol: &str, call: impl Future<Output = Result<String>>) {
    match call.await {
        Ok(greeting) => println!("{protocol}: {greeting}"),
        Err(error) => println!("{protocol} failed: {error}"),
    }
}

/// reqwest pools its connections by address, so picking an instance for each request is enough.
async fn call_http(client: reqwest::Client, servers: FollowedService) -> Result<String> {
    let call = |address| {
        let request = client.get(format!("http://{address}/greet/world"));
        async { Ok(request.send().await?.error_for_status()?.text().await?) }
    };
    try_servers(&servers, None, call).await
}

/// The balancer could keep choosing a failed server, so retries bypass it.
async fn call_grpc(
    mut client: GreeterClient<Balanced>,
    servers: FollowedService,
) -> Result<String> {
    let person = || Person {
        name: "world".into(),
    };
    let call_directly = |address| async move {
        let channel = Channel::from_shared(format!("http://{address}"))?
            .connect()
            .await?;
        Ok(GreeterClient::new(channel).greet(person()).await?)
    };

    let response = match attempt(async { Ok(client.greet(person()).await?) }).await {
        Ok(response) => response,
        Err(error) => try_servers(&servers, Some(error), call_directly).await?,
    };
    Ok(response.into_inner().text)
}

/// Calls different servers until one answers. `failure` is the error of an earlier attempt.
async fn try_servers<T, F: Future<Output = Result<T>>>(
    servers: &FollowedService,
    mut failure: Option<BoxError>,
    call: impl Fn(SocketAddr) -> F,
) -> Result<T> {
    let mut tried = Vec::new();
    while tried.len() < PICKS_MAX
        && let Some(server) = servers.pick_except(&tried)
    {
        if let Some(error) = &failure {
            println!("retrying after: {error}");
        }

        let address = server.address().ok_or("the instance has no IP address")?;
        match attempt(call(address)).await {
            Ok(reply) => return Ok(reply),
            Err(error) => failure = Some(error),
        }
        tried.push(server);
    }
    Err(failure.unwrap_or_else(|| "the service has no instance".into()))
}

async fn attempt<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(ATTEMPT_TIMEOUT, call)
        .await
        .map_err(|_| "timed out")?
}

/// Keeps one connection to each instance, and prefers those with fewer running calls.
fn balanced_channel(servers: &FollowedService) -> Balanced {
    let channels = servers.endpoints(|endpoint: &Endpoint| {
        let channel = Channel::from_shared(format!("http://{}", endpoint.address));
        let channel = channel.expect("a socket address makes a valid URL");
        channel.connect_timeout(ATTEMPT_TIMEOUT).connect_lazy()
    });

    let channels = PendingRequestsDiscover::new(channels, CompleteOnResponse::default());
    let balanced = Buffer::new(Balance::new(channels), QUEUED_CALLS_MAX);
    BoxCloneService::new(balanced.map_err(Status::from_error))
}
