//! OpenAPI schemas for fields whose Rust type, usually a string, is wider than their JSON values.
//!
//! Use one as `#[schema(value_type = schema::Status)]`. A schema that only one module needs is
//! declared there.

use utoipa::openapi::{ObjectBuilder, Type};

use crate::member;

/// Declares a marker type for each schema.
macro_rules! schemas {
    ($($name:ident = $schema:expr;)*) => {$(
        pub(crate) enum $name {}

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                $schema.into()
            }
        }

        impl ::utoipa::ToSchema for $name {}
    )*};
}

/// The strings that an enum's variants are serialized as.
macro_rules! labels {
    ($enum:ty) => {
        <$enum>::ALL.iter().map(|variant| variant.as_str())
    };
}

pub(crate) use {labels, schemas};

schemas! {
    Tags = of_type(Type::Object).additional_properties(Some(of_type(Type::String)));
    AlwaysTrue = of_type(Type::Boolean).enum_values(Some([true]));
    Status = one_of(labels!(member::Status));
    StoredRule = one_of(["stored"]);
    Delivery = one_of(labels!(member::Delivery));
}

pub(crate) fn of_type(kind: Type) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(kind)
}

pub(crate) fn one_of(values: impl IntoIterator<Item = &'static str>) -> ObjectBuilder {
    let mut values: Vec<_> = values.into_iter().collect();
    // Adjacent variants may share a label.
    values.dedup();
    of_type(Type::String).enum_values(Some(values))
}
