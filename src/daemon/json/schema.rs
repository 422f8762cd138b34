//! OpenAPI schemas for fields whose Rust type, usually a string, is wider than their JSON values.
//!
//! Use one as `#[schema(value_type = schema::Status)]`.

use utoipa::openapi::schema::AnyOfBuilder;
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use super::event::{GAP_KIND, HEALTH_KIND, USER_KIND};
use crate::{member, protocol};

/// Declares a marker type for each schema.
macro_rules! schemas {
    ($($name:ident = $schema:expr;)*) => {$(
        pub(in crate::daemon) enum $name {}

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                $schema.into()
            }
        }

        impl ToSchema for $name {}
    )*};
}

/// The strings that an enum's variants are serialized as.
macro_rules! labels {
    ($enum:ty) => {
        <$enum>::ALL.iter().map(|variant| variant.as_str())
    };
}

schemas! {
    Tags = of_type(Type::Object).additional_properties(Some(of_type(Type::String)));
    AlwaysTrue = of_type(Type::Boolean).enum_values(Some([true]));
    AlwaysFalse = of_type(Type::Boolean).enum_values(Some([false]));
    AlwaysEmpty = one_of([""]);

    Status = one_of(labels!(member::Status));
    OwnerStatus = one_of(["alive", "suspect", "dead"]);
    FailureStatus = one_of(["suspect", "dead"]);
    StoredRule = one_of(["stored"]);
    Readiness = one_of(["joining", "clock-ahead", "conflict", "ready", "leaving", "forgotten"]);
    JoinAddress = of_type(Type::String).min_length(Some(1)).description(Some("HOST[:PORT]"));
    JoinOutcome = one_of(["joined", "itself", "refused", "unreachable", "unresolvable"]);
    ForgetState = one_of(["asking", "spreading"]);
    ForgetRefusal = one_of(["refused"]);

    SuspicionPhase = one_of(labels!(protocol::CasePhase));
    ProbeKind = one_of(labels!(protocol::ProbeWay));
    ProbeOutcome = one_of(labels!(protocol::ProbeOutcome));
    RefutationKind = one_of(labels!(protocol::Refutation));
    UdpReach = one_of(["reachable", "unreachable", "short-only"]);
    TcpReach = one_of(["reachable", "unreachable", "unknown"]);
    ReachCause = one_of(labels!(protocol::ReachCause));

    EventKind = one_of(labels!(protocol::EventKind).chain([USER_KIND, GAP_KIND, HEALTH_KIND]));
    Delivery = one_of(labels!(member::Delivery));
    CursorReset = one_of(["gap", "ahead"]);
    CallState = one_of(["waiting", "parked"]);

    EncryptionMode = one_of(["accept", "send", "require"]);
    EncryptionState = one_of(["off", "accept", "send", "require"]);
    KeyOperation = one_of(["install", "use", "remove"]);
    KeySource = one_of(["key-file", "ring"]);
    RejectionReason = one_of(["key", "plain", "no-key"]);

    ConsulCheckId = AnyOfBuilder::new()
        .item(one_of(["serfHealth", "_node_maintenance"]))
        .item(of_type(Type::String));
    ConsulCheckStatus = one_of(["passing", "warning", "critical"]);
    ConsulMemberStatus = of_type(Type::Integer).enum_values(Some([1, 3, 4]));
}

fn of_type(kind: Type) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(kind)
}

fn one_of(values: impl IntoIterator<Item = &'static str>) -> ObjectBuilder {
    let mut values: Vec<_> = values.into_iter().collect();
    // Adjacent variants may share a label.
    values.dedup();
    of_type(Type::String).enum_values(Some(values))
}
