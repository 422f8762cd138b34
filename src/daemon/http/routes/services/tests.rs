//! A filter must limit what a listing reads, and not change what it shows of an instance.

use serde_json::Value;

use super::*;
use crate::daemon::http::budgets::Budgets;
use crate::daemon::http::budgets::work::Lane;
use crate::daemon::http::render::Renderer;
use crate::daemon::services::cluster_catalog::table::READS;
use crate::daemon::services::cluster_catalog::tests::{crowd, isolate, mark_link, offering};
use crate::node::Snapshot;

/// The selected instances, and the number of hosts and instances that were read for them.
async fn select(snapshot: &Snapshot, query: &str) -> (Vec<Value>, usize) {
    let uri = format!("/?{query}").parse().expect("a URI");
    let selection = Selection::from_query(&Parameters::of(&uri).expect("a query")).expect("valid");
    let view = View::of(snapshot);

    let renderer = Renderer::new(Arc::new(Budgets::new(8, Arc::default())));
    let response = renderer.json(Lane::Plain, move |output| {
        READS.set(0);
        output.text("[")?;
        selection.write(&view, output)?;
        output.text(&format!(",{}]", READS.get()))
    });
    let body = response.await.expect("rendered").into_body();
    let body = axum::body::to_bytes(body, usize::MAX)
        .await
        .expect("a body");
    serde_json::from_slice(&body).expect("JSON")
}

#[tokio::test]
async fn a_short_list_reads_no_more_among_ten_times_the_members() {
    for (query, count) in [
        ("name=M019.lan", 2),
        ("name=m019.lan,m003.lan&service=web", 2),
        ("name=m019.lan&passing", 2),
        ("name=nobody", 0),
        ("service=job19", 1),
        ("service=nothing", 0),
        ("failing", 1),
        ("failing&service=web", 1),
    ] {
        let (instances, reads) = select(&crowd(20), query).await;
        assert_eq!(instances.len(), count, "{query}");
        assert_eq!(
            select(&crowd(200), query).await,
            (instances, reads),
            "{query}"
        );
    }
}

#[tokio::test]
async fn a_filter_shows_instances_as_the_whole_list_does() {
    let mut marked = offering();
    mark_link(&mut marked.members[2], "loss");
    let mut isolated = offering();
    isolate(&mut isolated);

    for snapshot in [offering(), marked, isolated] {
        let (all, _) = select(&snapshot, "").await;
        let part = |keeps: &dyn Fn(&Value) -> bool| {
            Vec::from_iter(all.iter().filter(|instance| keeps(instance)).cloned())
        };

        for member in &snapshot.members {
            let name = member.name.as_str();
            let (instances, _) = select(&snapshot, &format!("name={name}")).await;
            assert_eq!(instances, part(&|instance| instance["member"] == name));
        }
        let (failing, _) = select(&snapshot, "failing").await;
        assert_eq!(failing, part(&|instance| instance["health"] != "passing"));
    }
}
