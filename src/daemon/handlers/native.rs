//! The input of a handler in rumord's own format.
//!
//! A field gets no variable if it exceeds 32 KiB or contains a NUL byte.

use serde_json::{Map, Value};

use super::program::Input;

/// Passes `body` as one line, and its scalar fields and tags as variables such as
/// `RUMORD_EVENT_KIND` and `RUMORD_EVENT_TAG_ROLE`.
pub(super) fn input(body: &str) -> Input {
    let mut fields: Map<String, Value> = serde_json::from_str(body).unwrap_or_default();
    if let Some(Value::Object(tags)) = fields.remove("tags") {
        fields.extend(
            tags.into_iter()
                .map(|(key, value)| (format!("tag_{key}"), value)),
        );
    }
    let mut input = Input {
        stdin: format!("{body}\n").into(),
        ..Input::default()
    };
    for (field, value) in fields {
        let text = match value {
            Value::String(text) => text,
            Value::Number(_) | Value::Bool(_) => value.to_string(),
            Value::Null | Value::Array(_) | Value::Object(_) => continue,
        };
        input.export(&format!("RUMORD_EVENT_{field}"), &text);
    }
    input
}

#[cfg(test)]
mod tests {
    use crate::daemon::handlers::program::VARIABLE_BYTES_MAX;

    fn variables(body: &str) -> Vec<(String, String)> {
        super::input(body).variables
    }

    #[test]
    fn tags_become_variables_with_shell_safe_names() {
        let expected = [("RUMORD_EVENT_TAG_APP_ROLE".to_owned(), "db".to_owned())];
        assert_eq!(variables(r#"{"tags":{"app.role":"db"}}"#), expected);
    }

    #[test]
    fn oversized_binary_and_nested_fields_are_not_exported() {
        let long = "x".repeat(VARIABLE_BYTES_MAX + 1);
        let body = format!(r#"{{"payload":"{long}","name":"a\u0000b","evidence":{{}},"id":3}}"#);
        let expected = vec![("RUMORD_EVENT_ID".to_owned(), "3".to_owned())];
        assert_eq!(variables(&body), expected);
    }
}
