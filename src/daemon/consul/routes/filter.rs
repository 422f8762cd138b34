//! Consul's `filter` expressions, evaluated on the JSON of each result.
//!
//! A selector that passes through a list selects every element, and a comparison holds if it holds
//! for any of them. For example, `Checks.Status == critical` holds if any check is critical.
//!
//! An unknown selector causes an error only if there is a result to filter. The fields of Consul's service mesh,
//! `Connect` and `Proxy`, are always false or empty. Values are case-sensitive. Regular expressions follow Go, where
//! `\d`, `\s`, `\w` and `\b` apply only to ASCII.

mod probe;

use serde::Serialize;
use winnow::ascii::multispace0;
use winnow::combinator::{alt, delimited, fail, opt, preceded, repeat, separated, terminated};
use winnow::token::{any, none_of, take_till, take_while};
use winnow::{ModalResult, Parser};

use crate::daemon::http::budgets::work::Meter;
use crate::daemon::http::extract::pattern::{Dialect, Pattern};

/// Maximum nesting of parentheses and `not`, which bounds the recursion.
const DEPTH_MAX: usize = 16;
/// Maximum compiled size of all regular expressions in a filter.
const PATTERN_BYTES_MAX: usize = 512 * 1024;

/// An expression whose regular expressions have the type `P`: text at first, and then [`Pattern`].
#[derive(Debug)]
pub(super) enum Filter<P = String> {
    Or(Vec<Filter<P>>),
    And(Vec<Filter<P>>),
    Not(Box<Filter<P>>),
    Comparison(Comparison<P>),
}

#[derive(Debug)]
pub(super) struct Comparison<P = String> {
    /// The path to the field, such as `["Service", "Meta", "v"]`.
    selector: Vec<String>,
    negated: bool,
    test: Test<P>,
}

#[derive(Debug)]
enum Test<P = String> {
    Equals(String),
    Contains(String),
    Matches(P),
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

    /// Compiles the regular expressions, which share one size limit. `meter` bounds the processor time.
    pub(super) fn compile(self, meter: &Meter) -> Result<Filter<Pattern>, String> {
        let mut room = PATTERN_BYTES_MAX;
        self.map(&mut |text| {
            let pattern = Pattern::new(&text, Dialect::Go, room, meter)
                .map_err(|reason| format!("invalid expression: the pattern {text:?}: {reason}"))?;
            room = room.saturating_sub(pattern.bytes());
            Ok(pattern)
        })
    }

    fn map(
        self,
        compile: &mut dyn FnMut(String) -> Result<Pattern, String>,
    ) -> Result<Filter<Pattern>, String> {
        let mut each = |operands: Vec<Filter>| -> Result<Vec<_>, String> {
            operands
                .into_iter()
                .map(|operand| operand.map(compile))
                .collect()
        };
        let compiled = match self {
            Filter::Or(operands) => Filter::Or(each(operands)?),
            Filter::And(operands) => Filter::And(each(operands)?),
            Filter::Not(operand) => Filter::Not(Box::new(operand.map(compile)?)),
            Filter::Comparison(comparison) => Filter::Comparison(Comparison {
                selector: comparison.selector,
                negated: comparison.negated,
                test: match comparison.test {
                    Test::Equals(text) => Test::Equals(text),
                    Test::Contains(text) => Test::Contains(text),
                    Test::Matches(text) => Test::Matches(compile(text)?),
                    Test::IsEmpty => Test::IsEmpty,
                },
            }),
        };
        Ok(compiled)
    }
}

impl Filter<Pattern> {
    /// Whether `item` satisfies the expression. Fails if a selector does not fit `item`; every
    /// operand is evaluated so that a misspelt one is always reported.
    pub(super) fn accepts(&self, item: &impl Serialize, meter: &Meter) -> Result<bool, String> {
        match self {
            Filter::Or(operands) => operands.iter().try_fold(false, |any, operand| {
                Ok(operand.accepts(item, meter)? || any)
            }),
            Filter::And(operands) => operands.iter().try_fold(true, |all, operand| {
                Ok(operand.accepts(item, meter)? && all)
            }),
            Filter::Not(operand) => Ok(!operand.accepts(item, meter)?),
            Filter::Comparison(comparison) => probe::holds(comparison, item, meter)
                .map_err(|problem| format!("{}: {problem}", comparison.selector.join("."))),
        }
    }
}

/// A whole expression. `and` binds more tightly than `or`.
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

/// `SELECTOR TEST`, such as `Service.Tags contains green`, or the reversed form `green in Service.Tags`.
fn comparison(input: &mut &str) -> ModalResult<Comparison> {
    // Each alternative of `test` yields the pair `(negated, test)`.
    let equality = alt((symbol("==").value(false), symbol("!=").value(true)));
    let test = alt((
        (equality, literal.map(Test::Equals)),
        (
            negation,
            preceded(keyword("contains"), literal).map(Test::Contains),
        ),
        (
            negation,
            preceded(keyword("matches"), literal).map(Test::Matches),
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
    // The parser only finds the end of a quoted value. Its escapes are those of JSON, so `serde_json` decodes them.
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
        let meter = Meter::new(std::time::Duration::from_secs(10));
        let item = json!({
            "ID": "web-1", "Port": 80, "Tags": ["notes", "a\"b"], "Meta": {"a.b": "1.5"},
            "Checks": [{"Status": "passing"}, {"Status": "critical"}],
        });
        let filter = Filter::parse(expression)?.compile(&meter)?;
        filter.accepts(&item, &meter)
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
            ("Prot == 1", "expected Checks, ID, Meta, Port, Tags"),
            ("Tags == a", "Tags: expected `in`"),
            ("Port is empty", "Port: expected `==`"),
            ("ID.x == 1", "ID has no fields"),
        ] {
            let error = evaluate(expression).expect_err(expression);
            assert!(error.contains(cause), "{expression}: {error}");
        }
    }
}
