//! Validates responses against the OpenAPI document.

use serde_json::{Value, json};

use super::wire::Answer;

/// An OpenAPI document.
pub struct Document(Value);

impl Document {
    pub fn parse(text: &str) -> Self {
        Document(serde_json::from_str(text).unwrap())
    }

    /// Method in capitals, path, and the statuses described.
    pub fn operations(&self) -> Vec<(String, String, Vec<String>)> {
        let mut operations = Vec::new();
        for (path, methods) in self.0["paths"].as_object().unwrap() {
            for (method, operation) in methods.as_object().unwrap() {
                let statuses = operation["responses"].as_object().unwrap();
                let statuses = statuses.keys().cloned().collect();
                operations.push((method.to_ascii_uppercase(), path.clone(), statuses));
            }
        }
        operations
    }

    /// Follows `$ref`.
    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(target) => {
                let found = self.0.pointer(target.trim_start_matches('#'));
                self.resolve(found.unwrap_or_else(|| panic!("{target} leads nowhere")))
            }
            None => value,
        }
    }

    /// Asserts that `answer` is one that the operation promises.
    pub fn check(&self, method: &str, route: &str, answer: &Answer) {
        let place = format!("{method} {route} {}", answer.status);
        let operation = &self.0["paths"][route][method.to_ascii_lowercase()];
        let described = &operation["responses"][answer.status.to_string()];
        assert!(
            described.is_object(),
            "{place} is not described: {}",
            answer.body
        );
        let content = &self.resolve(described)["content"];
        let Some(kind) = &answer.content_type else {
            assert!(content.is_null(), "{place} has no content type");
            assert!(answer.body.is_empty(), "{place}: {}", answer.body);
            return;
        };
        let bare = kind.split(';').next().unwrap_or_default();
        let media = content.get(kind).or_else(|| content.get(bare));
        let media = media.unwrap_or_else(|| panic!("{place}: {kind} is not described"));
        if bare.ends_with("json") {
            let problems = self.problems(&answer.json(), &media["schema"]);
            assert!(
                problems.is_empty(),
                "{place}: {problems:?} in {}",
                answer.body
            );
        }
    }

    /// Asserts that every successful JSON response has a valid example.
    pub fn check_examples(&self) {
        let mut count = 0;
        for (method, route, statuses) in self.operations() {
            for status in statuses.iter().filter(|status| status.starts_with('2')) {
                let place = format!("{method} {route} {status}");
                let operation = &self.0["paths"][&route][method.to_ascii_lowercase()];
                let content = &self.resolve(&operation["responses"][status])["content"];
                let Some(media) = content.get("application/json") else {
                    continue;
                };
                if route == "/openapi.json" {
                    continue;
                }
                let example = &media["example"];
                assert!(!example.is_null(), "{place} has no example");
                let problems = self.problems(example, &media["schema"]);
                assert!(problems.is_empty(), "{place}: {problems:?}");
                count += 1;
            }
        }
        assert!(count > 15, "{count} examples");
    }

    /// Lists schema violations, including undocumented fields.
    pub fn problems(&self, value: &Value, schema: &Value) -> Vec<String> {
        let mut root = json!({
            "allOf": [schema],
            "components": {"schemas": self.0["components"]["schemas"]},
        });
        forbid_undocumented_fields(&mut root);
        let options = jsonschema::draft202012::options().should_validate_formats(true);
        let validator = options.build(&root).unwrap();
        let errors = validator.iter_errors(value);
        errors
            .map(|error| format!("{}: {error}", error.instance_path()))
            .collect()
    }
}

/// Closes every object schema. The published ones are open so that fields can be added later.
fn forbid_undocumented_fields(schema: &mut Value) {
    match schema {
        Value::Object(fields) => {
            fields.values_mut().for_each(forbid_undocumented_fields);
            if fields.contains_key("properties") {
                fields.entry("additionalProperties").or_insert(false.into());
            }
        }
        Value::Array(items) => items.iter_mut().for_each(forbid_undocumented_fields),
        _ => {}
    }
}

#[test]
fn schema_violations_are_detected() {
    let document = Document::parse(
        r##"{"components": {"schemas": {"N": {"type": "integer", "minimum": 0, "maximum": 8}}}}"##,
    );
    let schema = json!({
        "type": "object", "required": ["a"],
        "properties": {
            "a": {"$ref": "#/components/schemas/N"},
            "b": {"type": ["string", "null"], "enum": ["x", null]},
            "c": {"type": "array", "items": {"type": "boolean"}},
            "p": {"type": "string", "pattern": "^x", "maxLength": 2},
            "t": {"type": "string", "format": "date-time"},
            "o": {"oneOf": [{"type": "null"}, {"type": "object", "properties": {"k": {}}}]},
            "l": {"type": "array", "maxItems": 1},
            "d": {"type": "object", "additionalProperties": {"type": "string"}},
        },
    });
    for (value, problems) in [
        (r#"{"a": 1, "b": null, "c": [true], "d": {"k": "v"}}"#, 0),
        (r#"{"a": 1, "b": "x"}"#, 0),
        (r#"{"a": 1, "p": "yyy", "t": "today", "l": [1, 2]}"#, 4),
        (r#"{"a": 1, "o": {"k": 1}}"#, 0),
        (r#"{"a": 1, "o": {"other": 1}}"#, 1),
        ("{}", 1),
        ("[]", 1),
        (r#"{"a": 9}"#, 1),
        (r#"{"a": 0.5}"#, 1),
        (r#"{"a": "1"}"#, 1),
        (r#"{"a": 1, "b": "y"}"#, 1),
        (r#"{"a": 1, "c": [1, true, "x"]}"#, 2),
        (r#"{"a": 1, "d": {"k": 1}}"#, 1),
        (r#"{"a": 1, "e": 1}"#, 1),
    ] {
        let value: Value = serde_json::from_str(value).unwrap();
        let found = document.problems(&value, &schema);
        assert_eq!(found.len(), problems, "{value}: {found:?}");
    }
}
