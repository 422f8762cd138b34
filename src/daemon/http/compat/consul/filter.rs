//! Consul's `filter` expressions, evaluated on the JSON of each result.
//!
//! A selector that passes through a list selects every element, and a comparison holds if it holds
//! for any of them.

use regex::{Regex, RegexBuilder};
use serde_json::Value;
use winnow::ascii::multispace0;
use winnow::combinator::{alt, delimited, fail, opt, preceded, repeat, separated, terminated};
use winnow::token::{any, none_of, take_till, take_while};
use winnow::{ModalResult, Parser};

/// Maximum nesting of parentheses and `not`, which bounds the recursion.
const DEPTH_MAX: usize = 16;
/// Maximum compiled size of a regular expression.
const REGEX_BYTES_MAX: usize = 256 * 1024;
/// Fields whose names end like this have user-defined keys, so a missing key is not an error.
const MAP_SUFFIXES: [&str; 2] = ["Meta", "TaggedAddresses"];

/// A parsed expression.
#[derive(Debug)]
pub(super) enum Filter {
    Or(Vec<Filter>),
    And(Vec<Filter>),
    Not(Box<Filter>),
    Comparison(Comparison),
}

#[derive(Debug)]
pub(super) struct Comparison {
    selector: Vec<String>,
    negated: bool,
    test: Test,
}

#[derive(Debug)]
enum Test {
    Equals(String),
    Contains(String),
    Matches(Regex),
    IsEmpty,
}

impl Filter {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let whole = |input: &mut &str| disjunction(input, 0);
        terminated(whole, multispace0).parse(text).map_err(|error| {
            format!(
                "invalid expression at byte {}; expected comparisons such as `Service.Meta.v == 2 \
                 and green in Service.Tags`, nested at most {DEPTH_MAX} deep",
                error.offset()
            )
        })
    }

    /// Whether `item` satisfies the expression. Fails if a selector does not fit `item`; every
    /// operand is evaluated so that a misspelt one is always reported.
    pub(super) fn accepts(&self, item: &Value) -> Result<bool, String> {
        let each = |operands: &[Filter]| -> Result<Vec<bool>, String> {
            operands
                .iter()
                .map(|operand| operand.accepts(item))
                .collect()
        };
        match self {
            Filter::Or(operands) => Ok(each(operands)?.contains(&true)),
            Filter::And(operands) => Ok(!each(operands)?.contains(&false)),
            Filter::Not(operand) => Ok(!operand.accepts(item)?),
            Filter::Comparison(comparison) => {
                let holds = comparison.holds(item, "", &comparison.selector);
                holds.map_err(|problem| format!("{}: {problem}", comparison.selector.join(".")))
            }
        }
    }
}

impl Comparison {
    /// Follows `path` from `value`, which is in the field `field`, and applies the test.
    fn holds(&self, value: &Value, field: &str, path: &[String]) -> Result<bool, String> {
        match (value, path) {
            (_, []) => Ok(self.test.apply(value)? != self.negated),
            (Value::Array(items), _) => items.iter().try_fold(false, |found, item| {
                Ok(found || self.holds(item, field, path)?)
            }),
            (Value::Object(fields), [key, rest @ ..]) => match fields.get(key) {
                Some(value) => self.holds(value, key, rest),
                None if MAP_SUFFIXES.iter().any(|suffix| field.ends_with(suffix)) => {
                    Ok(matches!(self.test, Test::IsEmpty) != self.negated)
                }
                None => {
                    let known: Vec<_> = fields.keys().map(String::as_str).collect();
                    Err(format!("unknown field; expected {}", known.join(", ")))
                }
            },
            _ => Err(format!("{field} has no fields")),
        }
    }
}

impl Test {
    fn apply(&self, value: &Value) -> Result<bool, String> {
        Ok(match (self, value) {
            (Test::Equals(wanted), Value::String(text)) => text == wanted,
            (Test::Equals(wanted), Value::Number(number)) => number.to_string() == *wanted,
            (Test::Equals(wanted), Value::Bool(flag)) => wanted.parse::<bool>() == Ok(*flag),
            (Test::Contains(part), Value::String(text)) => text.contains(part),
            (Test::Contains(part), Value::Array(items)) => items.iter().any(|item| item == part),
            (Test::Contains(key), Value::Object(fields)) => fields.contains_key(key),
            (Test::Matches(regex), Value::String(text)) => regex.is_match(text),
            (Test::IsEmpty, Value::String(text)) => text.is_empty(),
            (Test::IsEmpty, Value::Array(items)) => items.is_empty(),
            (Test::IsEmpty, Value::Object(fields)) => fields.is_empty(),
            (_, Value::Array(_) | Value::Object(_)) => {
                return Err("expected `in`, `contains` or `is empty` for a list or map".into());
            }
            _ => return Err("expected `==` or `!=` for a number or boolean".into()),
        })
    }
}

fn disjunction(input: &mut &str, depth: usize) -> ModalResult<Filter> {
    let operand = |input: &mut &str| operand(input, depth);
    let conjunction = separated(1.., operand, keyword("and")).map(Filter::And);
    separated(1.., conjunction, keyword("or"))
        .map(Filter::Or)
        .parse_next(input)
}

fn operand(input: &mut &str, depth: usize) -> ModalResult<Filter> {
    if depth > DEPTH_MAX {
        return fail(input);
    }
    if negation(input)? {
        return Ok(Filter::Not(Box::new(operand(input, depth + 1)?)));
    }
    let nested = |input: &mut &str| disjunction(input, depth + 1);
    alt((
        delimited(symbol("("), nested, symbol(")")),
        comparison.map(Filter::Comparison),
    ))
    .parse_next(input)
}

fn comparison(input: &mut &str) -> ModalResult<Comparison> {
    let regex = literal.verify_map(|pattern: String| {
        RegexBuilder::new(&pattern)
            .size_limit(REGEX_BYTES_MAX)
            .build()
            .ok()
    });
    let equality = alt((symbol("==").value(false), symbol("!=").value(true)));
    let test = alt((
        (equality, literal.map(Test::Equals)),
        (
            negation,
            preceded(keyword("contains"), literal).map(Test::Contains),
        ),
        (
            negation,
            preceded(keyword("matches"), regex).map(Test::Matches),
        ),
        (
            preceded(keyword("is"), negation),
            keyword("empty").map(|()| Test::IsEmpty),
        ),
    ));
    let membership = (literal, negation, keyword("in"), selector)
        .map(|(value, negated, (), selector)| (selector, (negated, Test::Contains(value))));
    let (selector, (negated, test)) = alt(((selector, test), membership)).parse_next(input)?;
    Ok(Comparison {
        selector,
        negated,
        test,
    })
}

/// `Service.Meta.v` or `Service.Meta["a.b"]`.
fn selector(input: &mut &str) -> ModalResult<Vec<String>> {
    let mut path = vec![preceded(multispace0, word).parse_next(input)?];
    let mut step = opt(alt((
        preceded('.', word),
        delimited('[', literal, symbol("]")),
    )));
    while let Some(key) = step.parse_next(input)? {
        path.push(key);
    }
    Ok(path)
}

/// A value that is bare, in backquotes, or in double quotes with escapes.
fn literal(input: &mut &str) -> ModalResult<String> {
    let character = alt((preceded('\\', any), none_of('"')));
    let quoted = ('"', repeat(0.., character).map(|()| ()), '"')
        .take()
        .verify_map(|text: &str| serde_json::from_str::<String>(text).ok());
    let raw = delimited('`', take_till(0.., '`'), '`').map(str::to_owned);
    let bare = take_while(1.., |c: char| is_word(c) || c == '.').map(str::to_owned);
    preceded(multispace0, alt((quoted, raw, bare))).parse_next(input)
}

fn negation(input: &mut &str) -> ModalResult<bool> {
    Ok(opt(keyword("not")).parse_next(input)?.is_some())
}

fn keyword(name: &'static str) -> impl FnMut(&mut &str) -> ModalResult<()> {
    move |input| {
        let matching = word.verify(|word: &str| word == name);
        preceded(multispace0, matching).void().parse_next(input)
    }
}

fn symbol(text: &'static str) -> impl FnMut(&mut &str) -> ModalResult<()> {
    move |input| preceded(multispace0, text).void().parse_next(input)
}

fn word(input: &mut &str) -> ModalResult<String> {
    take_while(1.., is_word)
        .map(str::to_owned)
        .parse_next(input)
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '/')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn evaluate(expression: &str) -> Result<bool, String> {
        Filter::parse(expression)?.accepts(&json!({
            "ID": "web-1", "Port": 80, "Tags": ["notes", "a\"b"], "Meta": {"a.b": "1.5"},
            "Checks": [{"Status": "passing"}, {"Status": "critical"}],
        }))
    }

    #[test]
    fn operators_and_precedence() {
        for (expression, expected) in [
            (" ID==web-1 ", true),
            ("ID == WEB-1", false),
            (r#"Meta["a.b"] == 1.5 and `a.b` in Meta"#, true),
            (r#"notes in Tags and Tags contains "a\"b""#, true),
            ("note in Tags or notes not in Tags", false),
            ("Meta.other != x and Meta.other is empty", true),
            ("Tags is not empty and Tags not contains x", true),
            (r"ID matches `^\w+-\d$` and ID not matches db", true),
            (
                "Checks.Status == passing and Checks.Status != passing",
                true,
            ),
            ("Port == 80 or Port == 1 and Port == 2", true),
            ("(Port == 80 or Port == 1) and Port == 2", false),
            ("not Port == 80 or not(Port != 80)", true),
        ] {
            assert_eq!(evaluate(expression), Ok(expected), "{expression}");
        }
    }

    #[test]
    fn errors_name_the_cause() {
        let nested = format!("{}Port == 1{}", "(".repeat(500), ")".repeat(500));
        for (expression, cause) in [
            ("ID = 1", "invalid expression"),
            ("ID == 1 and", "at byte 8"),
            ("ID matches `(`", "invalid expression"),
            ("ID matches `(a{999}){999}`", "invalid expression"),
            (&nested, "nested at most"),
            ("Port == 80 or Prot == 1", "Prot: unknown field"),
            ("Tags == a", "Tags: expected `in`"),
        ] {
            let error = evaluate(expression).expect_err(expression);
            assert!(error.contains(cause), "{expression}: {error}");
        }
    }
}
