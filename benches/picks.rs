//! Measures the time to pick one of 1,000 weighted instances.
//!
//! `cargo bench --no-default-features --features runtime --bench picks`

use std::error::Error;
use std::hint::black_box;
use std::time::Instant;

use rumord::{Node, Selection, ServiceInstance};

const INSTANCES: u16 = 1000;
const PICKS: u32 = 10_000_000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut builder = Node::builder().name("n1");
    for port in 1..=INSTANCES {
        let instance = ServiceInstance::new("web", port).with_id(format!("web-{port}"));
        builder = builder.instance(instance.with_weight(1 + port % 10));
    }
    let node = builder.spawn().await?;
    let service = node.follow_service(&Selection::all().with_service("web"));
    service.wait_for(INSTANCES.into()).await?;

    let started = Instant::now();
    for _ in 0..PICKS {
        black_box(service.pick());
    }
    println!(
        "{:?} per pick among {INSTANCES} instances",
        started.elapsed() / PICKS
    );
    Ok(())
}
