//! Calls the servers with reqwest and with tonic. Nothing is retried, so every failure shows.

use std::time::Duration;

use axum::http::{Request, Response};
use rumord::FollowedService;
use rumord::node::Endpoint;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt;
use tower::balance::p2c::Balance;
use tower::buffer::Buffer;
use tower::load::{CompleteOnResponse, PendingRequestsDiscover};
use tower::util::BoxCloneService;

use crate::cluster::Cluster;
use crate::grpc::Person;
use crate::grpc::greeter_client::GreeterClient;
use crate::{Result, SERVICE};

const CALL_PERIOD: Duration = Duration::from_millis(100);
/// tower's balancer waits for as long as there is no instance, so every call needs a timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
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
        tokio::spawn(report("grpc", call_grpc(grpc.clone())));
        sleep(CALL_PERIOD).await;
    }
}

async fn report(protocol: &str, call: impl Future<Output = Result<String>>) {
    match timeout(CALL_TIMEOUT, call).await {
        Ok(Ok(greeting)) => println!("{protocol}: {greeting}"),
        Ok(Err(error)) => println!("{protocol} failed: {error}"),
        Err(_) => println!("{protocol} failed: timed out"),
    }
}

/// reqwest pools its connections by address, so picking an instance for each request is enough.
async fn call_http(client: reqwest::Client, servers: FollowedService) -> Result<String> {
    let server = servers.pick().ok_or("the service has no instance")?;
    let address = server.address().ok_or("the instance has no IP address")?;

    let response = client
        .get(format!("http://{address}/greet/world"))
        .send()
        .await?;
    Ok(response.error_for_status()?.text().await?)
}

async fn call_grpc(mut client: GreeterClient<Balanced>) -> Result<String> {
    let response = client
        .greet(Person {
            name: "world".into(),
        })
        .await?;
    Ok(response.into_inner().text)
}

/// Keeps one connection to each instance, and prefers those with fewer running calls.
fn balanced_channel(servers: &FollowedService) -> Balanced {
    let channels = servers.endpoints(|endpoint: &Endpoint| {
        let channel = Channel::from_shared(format!("http://{}", endpoint.address));
        let channel = channel.expect("a socket address makes a valid URL");
        channel.connect_timeout(CALL_TIMEOUT).connect_lazy()
    });

    let channels = PendingRequestsDiscover::new(channels, CompleteOnResponse::default());
    let balanced = Buffer::new(Balance::new(channels), QUEUED_CALLS_MAX);
    BoxCloneService::new(balanced.map_err(Status::from_error))
}
