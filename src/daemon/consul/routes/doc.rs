//! OpenAPI descriptions that several routes share.
//!
//! The descriptions of catalog reads build on each other. Each adds parameters to the one before: `filterable_doc`,
//! `blocking_doc`, `filtered_doc` (`node-meta`), `sorted_doc` and `instances_doc`.

use serde_json::json;

use crate::daemon::http::openapi::{Operation, headers, integer, string, strings};

pub(super) fn consul_doc(id: &'static str, summary: &str) -> Operation {
    Operation::new(id, &format!("Consul API: {summary}")).header(&[200], headers::CONSUL_INDEX)
}

pub(super) fn write_doc(id: &'static str, summary: &str) -> Operation {
    Operation::new(id, &format!("Consul API: {summary}")).response(200, "The change was applied.")
}

pub(super) fn filterable_doc(id: &'static str, summary: &str) -> Operation {
    consul_doc(id, summary).query(
        "filter",
        string(),
        "An expression over the fields of each result, such as `Service.Meta.v == 2`.",
    )
}

fn blocking_doc(id: &'static str, summary: &str) -> Operation {
    with_datacenter(filterable_doc(id, summary))
        .description(
            "Ignores stale, consistent, cached, token and unknown parameters. Rejects \
             non-default values of ns, partition, peer and segment.",
        )
        .query(
            "index",
            integer(0),
            "The X-Consul-Index of the previous response. Blocks until the result differs.",
        )
        .query(
            "wait",
            json!({"type": "string", "default": "5m"}),
            "The longest time to block, capped at 10m, plus up to 1/16 of jitter. The current \
             state is then returned.",
        )
        .error(
            503,
            "This node is not ready, or there are too many blocking queries.",
        )
}

pub(super) fn named_node_doc(id: &'static str, summary: &str) -> Operation {
    filtered_doc(id, summary).path(
        "name",
        string(),
        "The member's name or full name, ignoring case.",
    )
}

pub(super) fn filtered_doc(id: &'static str, summary: &str) -> Operation {
    blocking_doc(id, summary).query(
        "node-meta",
        strings(),
        "Only members with this tag: KEY=VALUE or KEY:VALUE. Repeat to require several.",
    )
}

pub(super) fn sorted_doc(id: &'static str, summary: &str) -> Operation {
    filtered_doc(id, summary).query(
        "near",
        string(),
        "Sorts by the estimated round-trip time from this member. `_agent` means this node.",
    )
}

pub(super) fn instances_doc(id: &'static str, summary: &str) -> Operation {
    with_tag(sorted_doc(id, summary))
        .path("name", string(), "The service name, ignoring case.")
        .flag(
            "passing",
            "Only instances whose checks all pass. Those that are suspect, or in doubt but reachable, \
             are included if there are no others.",
        )
}

pub(super) fn with_tag(operation: Operation) -> Operation {
    operation.query(
        "tag",
        strings(),
        "Only instances with this tag, ignoring case: KEY=VALUE, KEY:VALUE, or KEY for an \
         empty value. Repeat to require several.",
    )
}

/// Adds `dc`. The status 500 for an unknown datacenter is Consul's.
pub(super) fn with_datacenter(operation: Operation) -> Operation {
    operation
        .query("dc", string(), "The cluster name, ignoring case.")
        .error(500, "The datacenter is unknown.")
}
