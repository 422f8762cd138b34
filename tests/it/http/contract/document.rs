//! The description: which answers it promises, and whether a value is of a schema.

use serde_json::Value;

use super::wire::Answer;

/// An OpenAPI document.
pub struct Document(Value);

impl Document {
    pub fn parse(text: &str) -> Self {
        Document(serde_json::from_str(text).expect("JSON"))
    }

    /// Method in capitals, path, and the statuses described.
    pub fn operations(&self) -> Vec<(String, String, Vec<String>)> {
        let mut operations = Vec::new();
        for (path, methods) in self.0["paths"].as_object().expect("paths") {
            for (method, operation) in methods.as_object().expect("methods") {
                let statuses = operation["responses"].as_object().expect("answers");
                let statuses = statuses.keys().cloned().collect();
                operations.push((method.to_ascii_uppercase(), path.clone(), statuses));
            }
        }
        operations
    }

    /// What stands behind a reference.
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

    /// Asserts that there are examples of all JSON that is answered to a success, and that each is
    /// of its schema.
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

    /// What of `value` is not as `schema` says; also fields that it does not name.
    pub fn problems(&self, value: &Value, schema: &Value) -> Vec<String> {
        let mut problems = Vec::new();
        self.compare(value, schema, "$", &mut problems);
        problems
    }

    fn compare(&self, value: &Value, schema: &Value, place: &str, problems: &mut Vec<String>) {
        let schema = self.resolve(schema);
        if !is_of_type(value, &schema["type"]) {
            problems.push(format!("{place} is {value}, no {}", schema["type"]));
            return;
        }
        if let Some(words) = schema["enum"].as_array()
            && !words.contains(value)
        {
            problems.push(format!("{place} is {value}, none of {words:?}"));
        }
        let constant = &schema["const"];
        if !constant.is_null() && constant != value {
            problems.push(format!("{place} is {value}, not {constant}"));
        }
        let bounds = (schema["minimum"].as_f64(), schema["maximum"].as_f64());
        if let (Some(number), (least, most)) = (value.as_f64(), bounds)
            && (least.is_some_and(|least| number < least) || most.is_some_and(|most| number > most))
        {
            problems.push(format!("{place} is {value}, out of bounds"));
        }
        for (number, item) in value.as_array().into_iter().flatten().enumerate() {
            self.compare(
                item,
                &schema["items"],
                &format!("{place}[{number}]"),
                problems,
            );
        }
        if value.is_object() {
            self.compare_fields(value, schema, place, problems);
        }
    }

    fn compare_fields(
        &self,
        value: &Value,
        schema: &Value,
        place: &str,
        problems: &mut Vec<String>,
    ) {
        let required = schema["required"].as_array().into_iter().flatten();
        for name in required.filter_map(Value::as_str) {
            if value.get(name).is_none() {
                problems.push(format!("{place}.{name} is missing"));
            }
        }
        for (name, field) in value.as_object().into_iter().flatten() {
            let place = format!("{place}.{name}");
            let others = &schema["additionalProperties"];
            match schema["properties"].get(name) {
                Some(described) => self.compare(field, described, &place, problems),
                None if others.is_object() => self.compare(field, others, &place, problems),
                None if schema["properties"].is_null() || others == true => {}
                None => problems.push(format!("{place} is not described")),
            }
        }
    }
}

/// Whether it is of the type, or of one of the types; anything is where none is named.
fn is_of_type(value: &Value, types: &Value) -> bool {
    let is = |name: &str| match name {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("unknown type {other}"),
    };
    match types {
        Value::String(name) => is(name),
        Value::Array(names) => names.iter().filter_map(Value::as_str).any(is),
        _ => true,
    }
}

#[test]
fn what_is_not_as_described_is_found() {
    let document = Document::parse(
        r##"{"components": {"schemas": {"N": {"type": "integer", "minimum": 0, "maximum": 8}}}}"##,
    );
    let schema = serde_json::json!({
        "type": "object", "required": ["a"],
        "properties": {
            "a": {"$ref": "#/components/schemas/N"},
            "b": {"type": ["string", "null"], "enum": ["x", null]},
            "c": {"type": "array", "items": {"type": "boolean"}},
            "d": {"type": "object", "additionalProperties": {"type": "string"}},
        },
    });
    for (value, problems) in [
        (r#"{"a": 1, "b": null, "c": [true], "d": {"k": "v"}}"#, 0),
        (r#"{"a": 1, "b": "x"}"#, 0),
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
        let value: Value = serde_json::from_str(value).expect("JSON");
        let found = document.problems(&value, &schema);
        assert_eq!(found.len(), problems, "{value}: {found:?}");
    }
}
