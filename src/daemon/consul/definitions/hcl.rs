//! Converts a file in HCL to the JSON that means the same to Consul.
//!
//! Consul reads HCL 1. The available parsers read HCL 2, in which line breaks are significant, keys
//! cannot repeat and strings are templates.
//!
//! A file may have 1 MiB, 50,000 blocks and labels, and 64 levels of nesting.

use std::cell::Cell;

use serde_json::{Map, Value};
use winnow::ascii::{line_ending, multispace1};
use winnow::combinator::{alt, cut_err, delimited, eof, fail, opt, preceded, repeat, terminated};
use winnow::error::ContextError;
use winnow::token::{take, take_till, take_until, take_while};
use winnow::{ModalResult, Parser};

/// The largest file. It is small because the JSON takes many times the memory of its text.
const BYTES_MAX: usize = 1 << 20;
/// Maximum nesting of blocks and lists, which bounds the recursion.
const DEPTH_MAX: usize = 64;
/// Maximum blocks and labels. Each takes most of a kilobyte, for as little as two bytes of text.
const BLOCKS_MAX: usize = 50_000;

type Parsed<T> = ModalResult<T, ContextError<&'static str>>;

/// The depth of a value, and the number of blocks in its file so far.
#[derive(Clone, Copy)]
struct Nesting<'a> {
    depth: usize,
    blocks: &'a Cell<usize>,
}

impl Nesting<'_> {
    fn in_list(self) -> Self {
        let depth = self.depth + 1;
        Nesting { depth, ..self }
    }

    fn in_blocks(self, count: usize) -> Self {
        self.blocks.set(self.blocks.get() + count);
        let depth = self.depth + count;
        Nesting { depth, ..self }
    }
}

/// A problem and its line, counted from 1.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HclError {
    pub(crate) line: usize,
    pub(crate) problem: String,
}

pub(super) fn parse(text: &str) -> Result<Map<String, Value>, HclError> {
    if text.len() > BYTES_MAX {
        let problem = "an HCL file has at most 1 MiB; split it".into();
        return Err(HclError { line: 1, problem });
    }
    let top = Nesting {
        depth: 0,
        blocks: &Cell::new(0),
    };
    let mut file = terminated(|input: &mut &str| fields(input, top), eof);
    file.parse(text).map_err(|error| {
        let usual = &"expected KEY = VALUE, with text in double quotes";
        let problem = error.inner().context().next().unwrap_or(usual);
        let line = text[..error.offset()].split('\n').count();
        HclError {
            // An error after the final line break is reported on the last line.
            line: line.min(text.lines().count()),
            problem: format!("invalid HCL: {problem}"),
        }
    })
}

fn fields(input: &mut &str, nesting: Nesting<'_>) -> Parsed<Map<String, Value>> {
    let mut fields = Map::new();
    while let Some(key) = delimited(gap, opt(key), gap).parse_next(input)? {
        assign(
            fields.entry(key).or_insert(Value::Null),
            assigned(input, nesting)?,
        );
        (gap, opt(',')).parse_next(input)?;
    }
    Ok(fields)
}

/// The part after a key: `= VALUE`, or a block. Each label of a block is a further level, so `key "a" { b = 1 }` gives
/// `key` the value `{"a": {"b": 1}}`.
fn assigned(input: &mut &str, nesting: Nesting<'_>) -> Parsed<Value> {
    if opt(('=', gap)).parse_next(input)?.is_some() {
        return value(input, nesting);
    }
    let labels: Vec<_> = repeat(0..=DEPTH_MAX, terminated(key, gap)).parse_next(input)?;
    if !input.starts_with('{') {
        return fail(input);
    }
    let block = value(input, nesting.in_blocks(labels.len()))?;
    Ok(labels
        .into_iter()
        .rfold(block, |inner, label| Value::from_iter([(label, inner)])))
}

fn value(input: &mut &str, nesting: Nesting<'_>) -> Parsed<Value> {
    if nesting.blocks.get() > BLOCKS_MAX {
        return fail
            .context("a file has at most 50,000 blocks and labels; split it")
            .parse_next(input);
    }
    if nesting.depth > DEPTH_MAX {
        return fail
            .context("blocks and lists are nested too deeply; use at most 64 levels")
            .parse_next(input);
    }
    let block = terminated(|input: &mut &str| fields(input, nesting.in_blocks(1)), '}');
    alt((
        preceded('{', cut_err(block)).map(Value::Object),
        preceded(
            '[',
            cut_err(|input: &mut &str| list(input, nesting.in_list())),
        ),
        alt((string, heredoc)).map(Value::String),
        word.verify_map(literal),
    ))
    .parse_next(input)
}

fn list(input: &mut &str, nesting: Nesting<'_>) -> Parsed<Value> {
    let mut items = Vec::new();
    while preceded(gap, opt(']')).parse_next(input)?.is_none() {
        items.push(value(input, nesting)?);
        (gap, opt(',')).parse_next(input)?;
    }
    Ok(Value::Array(items))
}

/// A number or a boolean. Integers may be hexadecimal.
fn literal(word: &str) -> Option<Value> {
    let (digits, radix) = word.strip_prefix("0x").map_or((word, 10), |hex| (hex, 16));
    let integer = i64::from_str_radix(digits, radix).map(Value::from);
    integer.or_else(|_| word.parse()).ok()
}

fn key(input: &mut &str) -> Parsed<String> {
    alt((string, word.map(str::to_owned))).parse_next(input)
}

fn word<'a>(input: &mut &'a str) -> Parsed<&'a str> {
    take_while(1.., (char::is_alphanumeric, '_', '-', '.')).parse_next(input)
}

/// A quoted string. `${...}` is plain text, in which quotes need no escape.
fn string(input: &mut &str) -> Parsed<String> {
    let template = ("${", take_till(0.., ['}', '$', '\\', '\n']), '}').take();
    let plain = alt((take_till(1.., ['"', '$', '\\', '\n']), template, "$"));
    let part = alt((plain.map(Vec::<u8>::from), preceded('\\', escaped)));
    let text = repeat(0.., part).verify_map(|parts: Vec<_>| String::from_utf8(parts.concat()).ok());
    let end = cut_err('"').context("a string has an invalid escape or no closing quote");
    delimited('"', text, end).parse_next(input)
}

/// The bytes of one of Go's escapes, after its backslash: a letter such as `n`, a hexadecimal or octal byte, or a
/// Unicode character.
fn escaped(input: &mut &str) -> Parsed<Vec<u8>> {
    // The letter's position in the second string selects its byte in the first.
    let named = |name: &str| Some(b"\x07\x08\x0c\n\r\t\x0b\\\"/"["abfnrtv\\\"/".find(name)?]);
    let byte = alt((
        take(1_usize).verify_map(named),
        preceded('x', take(2_usize)).try_map(|digits| u8::from_str_radix(digits, 16)),
        take(3_usize).try_map(|digits| u8::from_str_radix(digits, 8)),
    ));
    let character = alt((preceded('u', take(4_usize)), preceded('U', take(8_usize))))
        .verify_map(|digits| char::from_u32(u32::from_str_radix(digits, 16).ok()?));
    alt((
        byte.map(|byte| vec![byte]),
        character.map(|character| character.to_string().into()),
    ))
    .parse_next(input)
}

/// The lines from `<<END` to `END`. After `<<-END` they lose the indentation of that last line.
fn heredoc(input: &mut &str) -> Parsed<String> {
    let (dash, marker) = delimited("<<", (opt('-'), word), line_ending).parse_next(input)?;
    let mut lines: Vec<&str> = Vec::new();
    loop {
        let line = take_till(0.., '\n')
            .parse_next(input)?
            .trim_end_matches('\r');
        if line.trim() == marker {
            let indentation = dash
                .and(line.trim_end().strip_suffix(marker))
                .unwrap_or_default();
            let lines = lines.iter().map(|line| line.trim_prefix(indentation));
            return Ok(lines.flat_map(|line| [line, "\n"]).collect());
        }
        cut_err('\n')
            .context("a heredoc has no end")
            .parse_next(input)?;
        lines.push(line);
    }
}

/// Skips spaces, line breaks and comments.
fn gap(input: &mut &str) -> Parsed<()> {
    let line = preceded(alt(("#", "//")), take_till(0.., ['\r', '\n']));
    let block = delimited("/*", take_until(0.., "*/"), "*/");
    repeat(0.., alt((multispace1, line, block))).parse_next(input)
}

/// Lists and objects with the same key form one list. Any other value replaces an earlier one.
fn assign(field: &mut Value, value: Value) {
    let accumulates = |value: &Value| value.is_object() || value.is_array();
    let list = |value| match value {
        Value::Array(items) => items,
        other => vec![other],
    };
    *field = if accumulates(field) && accumulates(&value) {
        let mut items = list(field.take());
        items.extend(list(value));
        Value::Array(items)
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
            "a # b = 1\n{ b =\n{ c\n= 0x1\n, \"d\\x2ee\" = /* } */ true } b\n{} }",
            "a = { b { c = 1, \"d.e\" = true, }, b = {} }",
            "# Saved with CR line ends.\ra {\r b { c = 1, d.e = true }\r b {}\r}\r",
            "\"a\" {\r\n b = [{ c=1 d.e=true }] # b {\r\n /* \" */ b {} // x = \"\r\n}\r\n",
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
            ("a = 1\nb \"label\" = 1", "2: invalid HCL"),
        ] {
            assert!(error(text).starts_with(start), "{text}: {}", error(text));
        }
    }

    #[test]
    fn size_and_nesting_are_bounded() {
        for open in ["[", "{ a ", "{ a b "] {
            let text = format!("a = {}", open.repeat(10_000));
            assert!(error(&text).contains("nest"), "{open}: {}", error(&text));
        }
        for block in [format!("{}{{}}", "a ".repeat(60)), "a{b=1}".into()] {
            let count = BYTES_MAX / block.len();
            assert!(error(&block.repeat(count)).contains("50,000 blocks"));
            assert!(parse(&block.repeat(count / 20)).is_ok());
        }
        assert!(error(&" ".repeat(BYTES_MAX + 1)).contains("split it"));
    }
}
