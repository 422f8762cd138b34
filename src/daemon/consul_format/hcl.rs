//! Converts a file in HCL to the JSON that means the same to Consul.
//!
//! Consul reads HCL 1, and the parser reads HCL 2, which is stricter: its blocks have neither
//! commas nor quoted keys, its objects have neither blocks nor repeated keys, and its strings are
//! templates. The file is therefore first rewritten as one HCL 2 object.

use std::sync::LazyLock;

use hcl_edit::Span;
use hcl_edit::expr::Expression;
use hcl_edit::parser::parse_expr;
use regex::Regex;
use serde_json::{Map, Value};

/// The syntax tree is a hundred times the size of its text.
const BYTES_MAX: usize = 1 << 20;
/// The parser compares each key of an object with all others.
const KEYS_MAX: usize = 16_384;

/// The parts of a file that are rewritten, and the comments, which may seem to contain some.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?x)
          \#.* | //.* | /\* (?s:.*?) (?: \*/ | \z )
        | (?<key> [\w.-]+ | " (?: [^"\\\n] | \\. )* " ) [\ \t]* (?: = | (?<block> \{ ) )
        | " (?: [^"\\\n] | \\. )* "?
        | << -? (?<heredoc> \w+ )"#;
    Regex::new(pattern).expect("the pattern is valid")
});

/// A problem and its line, counted from 1.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HclError {
    pub(crate) line: usize,
    pub(crate) problem: String,
}

impl HclError {
    /// A problem at the end of `before`.
    fn after(before: &str, problem: impl Into<String>) -> Self {
        HclError {
            line: before.split('\n').count(),
            problem: problem.into(),
        }
    }
}

pub(super) fn parse(text: &str) -> Result<Map<String, Value>, HclError> {
    if text.len() > BYTES_MAX {
        return Err(HclError::after(
            "",
            "an HCL file has at most 1 MiB; split it",
        ));
    }
    let source = as_object(text.trim_start_matches('\u{feff}'))?;
    let expression = parse_expr(&source).map_err(|error| HclError {
        line: error.location().line().min(text.lines().count()),
        problem: format!("invalid HCL: {}", error.message()),
    })?;
    let not_literal = |expression: &Expression| {
        let start = expression.span().unwrap_or_default().start;
        HclError::after(
            source.get(..start).unwrap_or_default(),
            "invalid HCL: expected KEY = VALUE, with text in double quotes",
        )
    };
    match to_json(&expression).map_err(not_literal)? {
        Value::Object(fields) => Ok(fields),
        _ => Err(not_literal(&expression)),
    }
}

/// Turns `KEY {` and `KEY =` into `"NUMBER:KEY" = {` and `"NUMBER:KEY" =`, and escapes the markers
/// of templates. Everything stays on its line.
fn as_object(mut rest: &str) -> Result<String, HclError> {
    let escape = |text: &str| text.replace("${", "$${").replace("%{", "%%{");
    let (mut object, mut keys) = ("{".to_owned(), 0);
    while let Some(token) = TOKEN.captures(rest) {
        let mut span = token.get(0).map_or(0..rest.len(), |whole| whole.range());
        if let Some(marker) = token.name("heredoc") {
            let lines = rest[span.end..].split_inclusive('\n');
            let body = lines.take_while(|line| line.trim() != marker.as_str());
            span.end += body.map(str::len).sum::<usize>();
        }
        object += &rest[..span.start];
        if let Some(key) = token.name("key") {
            keys += 1;
            if keys > KEYS_MAX {
                let problem = format!("an HCL file has at most {KEYS_MAX} keys; split it");
                return Err(HclError::after(&object, problem));
            }
            let before = object.trim_end_matches([' ', '\t']);
            let is_separated = before.ends_with(['{', ',', '\n', '/']);
            let comma = if is_separated { "" } else { "," };
            let key = escape(key.as_str());
            let unquoted = key.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
            let brace = token.name("block").map_or("", |brace| brace.as_str());
            object += &format!("{comma}\"{keys}:{}\" ={brace}", unquoted.unwrap_or(&key));
        } else {
            object += &escape(&rest[span.clone()]);
        }
        rest = &rest[span.end..];
    }
    Ok(object + rest + "\n}")
}

/// Fails with the first part that is not a literal.
fn to_json(expression: &Expression) -> Result<Value, &Expression> {
    Ok(match expression {
        Expression::Null(_) => Value::Null,
        Expression::Bool(flag) => Value::Bool(*flag.value()),
        Expression::Number(number) => match number.as_i64() {
            Some(integer) => integer.into(),
            None => number.as_f64().into(),
        },
        Expression::String(text) => text.as_str().into(),
        Expression::HeredocTemplate(heredoc) => {
            let parts = heredoc.template.iter();
            let text: Option<String> = parts
                .map(|part| Some(part.as_literal()?.as_str()))
                .collect();
            text.ok_or(expression)?.into()
        }
        Expression::Array(items) => {
            Value::Array(items.iter().map(to_json).collect::<Result<_, _>>()?)
        }
        Expression::Object(items) => {
            let mut fields = Map::new();
            for (key, value) in items {
                let key = key.as_expr().and_then(|key| key.as_str()?.split_once(':'));
                let (_, key) = key.ok_or(value.expr())?;
                let field = fields.entry(key).or_insert(Value::Null);
                assign(field, to_json(value.expr())?);
            }
            Value::Object(fields)
        }
        _ => return Err(expression),
    })
}

/// Objects with the same key form a list. Any other value replaces an earlier one.
fn assign(field: &mut Value, value: Value) {
    let is_objects = |value: &Value| value.is_object() || value[0].is_object();
    let list = |value| match value {
        Value::Array(items) => items,
        other => vec![other],
    };
    *field = if is_objects(field) && is_objects(&value) {
        let mut objects = list(field.take());
        objects.extend(list(value));
        Value::Array(objects)
    } else {
        value
    };
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn error(text: &str) -> String {
        let error = parse(text).expect_err(text);
        format!("{}: {}", error.line, error.problem)
    }

    #[test]
    fn blocks_and_objects_are_interchangeable() {
        let expected = json!({"a": {"b": [{"c": 1, "d.e": true}, {}]}});
        for text in [
            "a {\n b {\n c = 1\n d.e = true\n }\n b {}\n}",
            "a = { b { c = 1, \"d.e\" = true, }, b = {} }",
            "\u{feff}\"a\" {\r\n b = [{ c=1 d.e=true }] # b {\r\n /* \" */ b {} // x = \"\r\n}\r\n",
        ] {
            assert_eq!(
                parse(text).map(Value::Object),
                Ok(expected.clone()),
                "{text}"
            );
        }
        assert_eq!(parse("# Nothing."), Ok(Map::new()));
    }

    #[test]
    fn strings_are_not_templates() {
        let text = "${A} $${B} %{c} # d = \"e\" {";
        let parsed = parse(&format!("a = {text:?}\nb = <<END\n{text}\nEND\nc = 1"));
        let expected = json!({"a": text, "b": format!("{text}\n"), "c": 1});
        assert_eq!(parsed.map(Value::Object), Ok(expected));
    }

    #[test]
    fn errors_name_their_line() {
        for (text, start) in [
            ("a {\n b = c\n}", "2: invalid HCL: expected KEY = VALUE"),
            (
                "a {\n\n b = 1 + 1\n}",
                "3: invalid HCL: expected KEY = VALUE",
            ),
            ("a {\n b: 1\n}", "2: invalid HCL: expected KEY = VALUE"),
            ("a {\n b = 1\n", "2: invalid HCL"),
            ("a = 1\nb \"label\" {}", "2: invalid HCL"),
        ] {
            assert!(error(text).starts_with(start), "{text}: {}", error(text));
        }
    }

    #[test]
    fn size_and_nesting_are_bounded() {
        for open in ["[", "{ a ", "(", "!"] {
            let text = format!("a = {}", open.repeat(10_000));
            assert!(error(&text).contains("nest"), "{open}: {}", error(&text));
        }
        assert!(error(&"a = 1\n".repeat(KEYS_MAX + 1)).contains("split it"));
        assert!(error(&" ".repeat(BYTES_MAX + 1)).contains("split it"));
    }
}
