//! The named schemas of the document.

use serde_json::{Map, Value, json};
use utoipa::ToSchema;

const PREFIX: &str = "#/components/schemas/";

/// Derived schemas, by name.
#[derive(Default)]
pub(super) struct Components(Map<String, Value>);

impl Components {
    /// Adds `T` and the types it contains.
    pub(super) fn add<T: ToSchema>(&mut self) {
        let mut schemas = vec![(T::name().into_owned(), T::schema())];
        T::schemas(&mut schemas);
        for (name, schema) in schemas {
            self.0.insert(name, json!(schema));
        }
    }

    pub(super) fn reference<T: ToSchema>() -> Value {
        json!({"$ref": format!("{PREFIX}{}", T::name())})
    }

    /// The schemas that `root` refers to, directly or indirectly.
    pub(super) fn referenced_by(&self, root: &Value) -> Map<String, Value> {
        let mut found = Map::new();
        let mut pending = vec![root.clone()];
        while let Some(value) = pending.pop() {
            if let Some((name, schema)) = self.resolve(&value)
                && !found.contains_key(name)
            {
                let schema = self.flatten(schema);
                found.insert(name.clone(), schema.clone());
                pending.push(schema);
            }
            match value {
                Value::Array(items) => pending.extend(items),
                Value::Object(fields) => pending.extend(fields.into_values()),
                _ => {}
            }
        }
        found
    }

    fn resolve(&self, reference: &Value) -> Option<(&String, &Value)> {
        self.0
            .get_key_value(reference["$ref"].as_str()?.strip_prefix(PREFIX)?)
    }

    /// Rewrites the `allOf` that utoipa derives from `#[serde(flatten)]` as one object. The derived
    /// form is wrong for a flattened `Option`: it rejects an object without the optional fields.
    fn flatten(&self, schema: &Value) -> Value {
        if schema["allOf"].is_null() {
            return schema.clone();
        }
        let mut properties = Map::new();
        let required = self.collect_properties(schema, &mut properties);
        let mut object = json!({"type": "object", "properties": properties, "required": required});
        if let Some(description) = schema.get("description") {
            object["description"] = description.clone();
        }
        object
    }

    /// Adds every property that `schema` allows, and returns the names of the required ones.
    fn collect_properties(
        &self,
        schema: &Value,
        properties: &mut Map<String, Value>,
    ) -> Vec<Value> {
        let schema = self.resolve(schema).map_or(schema, |(_, target)| target);
        let list = |keyword: &str| schema[keyword].as_array().into_iter().flatten();
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            properties.entry(name).or_insert_with(|| property.clone());
        }
        // A flattened `Option` is a `oneOf`. Its properties are allowed, but none is required.
        for alternative in list("oneOf") {
            self.collect_properties(alternative, properties);
        }
        let inherited = list("allOf").flat_map(|part| self.collect_properties(part, properties));
        list("required").cloned().chain(inherited).collect()
    }
}
