//! OpenAPI schemas for fields of the Consul-compatible API.

use utoipa::openapi::Type;
use utoipa::openapi::schema::AnyOfBuilder;

pub(crate) use crate::api::schema::Tags;
use crate::api::schema::{of_type, one_of, schemas};

schemas! {
    AlwaysFalse = of_type(Type::Boolean).enum_values(Some([false]));
    AlwaysEmpty = one_of([""]);
    ConsulCheckId = AnyOfBuilder::new()
        .item(one_of(["serfHealth", "_node_maintenance", "_suspicion", "_faulty_link"]))
        .item(of_type(Type::String));
    ConsulCheckStatus = one_of(["passing", "warning", "critical"]);
    // Consul's codes for alive, left and failed.
    ConsulMemberStatus = of_type(Type::Integer).enum_values(Some([1, 3, 4]));
}
