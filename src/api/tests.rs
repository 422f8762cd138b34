//! The shared types read the documented responses of the agent, and tolerate additions to them.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

/// The examples of the OpenAPI document, by operation id.
const EXAMPLES: &str = include_str!("../daemon/http/openapi/examples.json");

/// Reads the example at `pointer`, such as `/getSelf`, with `changes` merged into its objects.
pub(crate) fn example<T: DeserializeOwned>(pointer: &str, changes: Value) -> T {
    fn merge(target: &mut Value, changes: Value) {
        match changes {
            Value::Object(fields) if target.is_object() => fields
                .into_iter()
                .for_each(|(name, value)| merge(&mut target[name], value)),
            value => *target = value,
        }
    }
    let mut examples: Value = serde_json::from_str(EXAMPLES).expect("JSON");
    let body = examples.pointer_mut(pointer).expect(pointer);
    merge(body, changes);
    serde_json::from_value(body.take()).expect(pointer)
}

/// Reads a response of `operation`. Returns `None` if no client reads it with a shared type.
fn read(operation: &str, body: &Value) -> Option<serde_json::Result<()>> {
    fn read_as<T: DeserializeOwned>(body: &Value) -> serde_json::Result<()> {
        T::deserialize(body).map(drop)
    }
    Some(match operation {
        "beginMaintenance" => read_as::<Maintenance<'_>>(body),
        "explainMember" => read_as::<Explanation>(body),
        "forgetMember" => read_as::<Forgetting>(body),
        "getAgreement" => read_as::<Agreement>(body),
        "getMember" => read_as::<Member<'_>>(body),
        "getPaths" => read_as::<Paths>(body),
        "getReachability" => read_as::<Reachability>(body),
        "getRing" => read_as::<Owners<'_>>(body),
        "getSelf" => read_as::<AgentInfo<'_>>(body),
        "join" => read_as::<JoinResults>(body),
        "leave" => read_as::<LeaveResult>(body),
        "listCalls" => read_as::<Calls>(body),
        "listCoordinates" => read_as::<Coordinates>(body),
        "listEvents" => read_as::<Events<Value>>(body),
        "listKeys" => read_as::<Keys>(body),
        "listMembers" => read_as::<Table<'_>>(body),
        "listServices" => read_as::<ServiceInstances<'_>>(body),
        "publishEvent" => read_as::<Published>(body),
        "redriveCall" => read_as::<Call>(body),
        "sendQuery" => read_as::<QueryReplies>(body),
        _ => return None,
    })
}

/// Asserts that every example can be read, and returns their number.
fn read_all(examples: &Value) -> usize {
    let examples = examples.as_object().expect("examples by operation").iter();
    examples
        .filter_map(|(operation, body)| read(operation, body).map(|read| read.expect(operation)))
        .count()
}

/// Adds a field to every struct, and replaces every string but the addresses by an unknown word.
fn add_unknowns(value: &mut Value) {
    match value {
        Value::String(text) if !text.contains(':') => *text = "new-word".into(),
        Value::Array(items) => items.iter_mut().for_each(add_unknowns),
        Value::Object(fields) => {
            // These hold maps, whose values must keep their type.
            let is_map = |name: &str| {
                matches!(
                    name,
                    "tags" | "meta" | "attributes" | "counters" | "settings"
                )
            };
            for (_, field) in fields.iter_mut().filter(|(name, _)| !is_map(name)) {
                add_unknowns(field);
            }
            fields.insert("new_field".into(), json!([{"a": 1}]));
        }
        _ => {}
    }
}

#[test]
fn unknown_fields_and_values_are_accepted() {
    let mut examples = serde_json::from_str(EXAMPLES).expect("JSON");
    assert_eq!(read_all(&examples), 20);
    add_unknowns(&mut examples);
    assert_eq!(read_all(&examples), 20);
}
