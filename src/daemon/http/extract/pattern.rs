//! Regular expressions from clients. Compiling and matching count against a [`Meter`].
//!
//! The meter bounds the processor time of a request. It cannot interrupt the regex engine, so the worst case is
//! estimated in steps of about 10 ns and charged in advance.

use std::cell::RefCell;

use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_syntax::ast::{self, AssertionKind, Ast, ClassPerl, ClassPerlKind, ClassSetItem, Span};
use regex_syntax::hir::{Hir, Look};

use crate::daemon::http::budgets::work::{Meter, Spent};

/// The cost of compiling one byte of a pattern, in steps of the [`Meter`].
const STEPS_PER_BYTE: usize = 256;
/// The cost of making a class ignore case, if it may hold every character. That takes a step for each.
const STEPS_PER_WIDE_CLASS: usize = char::MAX as usize;

/// The meaning of a pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// As in Go, for Consul's filters: it may match anywhere, and `\d`, `\s`, `\w` and `\b` know only ASCII.
    Go,
    /// It must match the whole text, `.` matches line breaks, and classes know Unicode.
    WholeText,
}

/// A compiled regular expression.
pub(crate) struct Pattern {
    machine: PikeVM,
    cache: RefCell<Cache>,
}

impl Pattern {
    /// Compiles `text` into at most `bytes_max`. The error is the reason.
    pub(crate) fn new(
        text: &str,
        dialect: Dialect,
        bytes_max: usize,
        meter: &Meter,
    ) -> Result<Self, String> {
        let parsed = ast::parse::Parser::new().parse(text);
        let parsed = parsed.map_err(|error| error.kind().to_string())?;

        let rewriter = Rewriter {
            dialect,
            source: text,
            copied: 0,
            text: String::new(),
            ignores_case: false,
            steps: text.len() * STEPS_PER_BYTE,
        };
        let Ok((text, steps)) = ast::visit(&parsed, rewriter);
        meter.spend(steps).map_err(|Spent| "it is too complex")?;

        let mut parser = regex_syntax::ParserBuilder::new();
        parser.dot_matches_new_line(dialect == Dialect::WholeText);
        let mut expression = parser.build().parse(&text).map_err(|error| match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            error => error.to_string(),
        })?;
        if dialect == Dialect::WholeText {
            let (start, end) = (Hir::look(Look::Start), Hir::look(Look::End));
            expression = Hir::concat(vec![start, expression, end]);
        }

        let config = thompson::Config::new()
            .which_captures(WhichCaptures::Implicit)
            .nfa_size_limit(Some(bytes_max));
        let machine = thompson::Compiler::new()
            .configure(config)
            .build_from_hir(&expression)
            .and_then(PikeVM::new_from_nfa)
            .map_err(|_| { format!("it exceeds the size limit of {bytes_max} bytes; use fewer or smaller repetitions") })?;
        let cache = RefCell::new(machine.create_cache());
        Ok(Pattern { machine, cache })
    }

    /// The memory that the compiled form takes.
    pub(crate) fn bytes(&self) -> usize {
        self.machine.get_nfa().memory_usage()
    }

    pub(crate) fn is_match(&self, text: &str, meter: &Meter) -> Result<bool, Spent> {
        let states = self.machine.get_nfa().states().len();
        // At worst, the Pike VM visits every state at every position.
        meter.spend(states.saturating_mul(text.len() + 1))?;
        Ok(self.machine.is_match(&mut self.cache.borrow_mut(), text))
    }
}

/// Rewrites a pattern before it is compiled, and estimates the cost of compiling it. For Go's dialect, it replaces
/// `\d`, `\s`, `\w` and `\b` with their ASCII forms.
///
/// To ignore case, the compiler *folds* a class: it visits every character, which is over a million for `[\S]`. A part
/// with brackets of its own is folded before it is negated, while it is still small. If all parts have such brackets,
/// the whole class is not folded again. The rewriter therefore adds them. In Go's dialect, `[\Sa]` in effect
/// becomes `[[^\t\n\f\r ][a]]`.
struct Rewriter<'a> {
    dialect: Dialect,
    source: &'a str,
    /// The length of the part of `source` that `text` covers.
    copied: usize,
    text: String,
    /// Whether the flag `i` has appeared, in any scope.
    ignores_case: bool,
    steps: usize,
}

impl Rewriter<'_> {
    fn replace(&mut self, span: &Span, replacement: &str) {
        self.text += &self.source[self.copied..span.start.offset];
        self.text += replacement;
        self.copied = span.end.offset;
    }

    fn perl_class(&mut self, class: &ClassPerl) {
        if self.dialect != Dialect::Go {
            return self.fold(STEPS_PER_WIDE_CLASS);
        }
        let members = match class.kind {
            ClassPerlKind::Digit => "0-9",
            ClassPerlKind::Space => r"\t\n\f\r\x20",
            ClassPerlKind::Word => "0-9A-Za-z_",
        };
        let negation = if class.negated { "^" } else { "" };
        self.replace(&class.span, &format!("[{negation}{members}]"));
    }

    /// Gives a range or single character in a class its own brackets, and charges for its case folding.
    fn range(&mut self, span: &Span, start: char, end: char) {
        // A pattern that respects case is left alone. It needs no brackets, and it may hold raw bytes, which the
        // rewriting would turn into characters.
        if self.ignores_case {
            let (start, end) = (u32::from(start), u32::from(end));
            self.replace(span, &format!(r"[\x{{{start:x}}}-\x{{{end:x}}}]"));
            self.fold(end.saturating_sub(start) as usize);
        }
    }

    /// Charges for the case folding of this many `characters`, if the pattern may ignore case.
    fn fold(&mut self, characters: usize) {
        if self.ignores_case {
            self.steps = self.steps.saturating_add(characters);
        }
    }

    fn flags(&mut self, flags: &ast::Flags) {
        self.ignores_case |= flags.flag_state(ast::Flag::CaseInsensitive) == Some(true);
    }
}

impl ast::Visitor for Rewriter<'_> {
    type Output = (String, usize);
    type Err = !;

    fn finish(self) -> Result<Self::Output, !> {
        Ok((self.text + &self.source[self.copied..], self.steps))
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), !> {
        match node {
            Ast::Flags(set) => self.flags(&set.flags),
            Ast::Group(group) => group
                .flags()
                .into_iter()
                .for_each(|flags| self.flags(flags)),
            Ast::ClassPerl(class) => self.perl_class(class),
            Ast::ClassUnicode(_) => self.fold(STEPS_PER_WIDE_CLASS),
            Ast::Assertion(assertion) if self.dialect == Dialect::Go => match assertion.kind {
                AssertionKind::WordBoundary => self.replace(&assertion.span, r"(?-u:\b)"),
                AssertionKind::NotWordBoundary => self.replace(&assertion.span, r"(?-u:\B)"),
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), !> {
        match item {
            ClassSetItem::Perl(class) => self.perl_class(class),
            ClassSetItem::Literal(literal) => self.range(&literal.span, literal.c, literal.c),
            ClassSetItem::Range(range) => self.range(&range.span, range.start.c, range.end.c),
            ClassSetItem::Unicode(_) => self.fold(STEPS_PER_WIDE_CLASS),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn matches(pattern: &str, dialect: Dialect, text: &str) -> Result<bool, String> {
        let meter = Meter::new(Duration::from_secs(1));
        let pattern = Pattern::new(pattern, dialect, 1 << 20, &meter)?;
        Ok(pattern.is_match(text, &meter).expect("a short text"))
    }

    #[test]
    fn go_classes_know_only_ascii() {
        for (pattern, text, expected) in [
            (r"^\w{1,20}$", "web_1", true),
            (r"^\w+$", "é", false),
            (r"^\W$", "é", true),
            (r"\d", "٣", false),
            (r"\s", "\u{b}\u{a0}", false),
            (r"^[\S\t]+$", "é\t", true),
            (r"^[^\d\s]$", "1", false),
            (r"\bweb\b", "éwebé", true),
            (r"w\Be", "web", true),
            (r"(?i)^[]a-cé\d^-]+$", "]BÉ1^-", true),
            (r"(?i)[^a\d]", "A1", false),
            (r"(?i:a)[b]", "AB", false),
            (r"\\d", r"\d", true),
        ] {
            let found = matches(pattern, Dialect::Go, text);
            assert_eq!(found, Ok(expected), "{pattern} on {text}");
        }
    }

    #[test]
    fn a_whole_text_pattern_cannot_escape_its_anchors() {
        let whole = |pattern, text| matches(pattern, Dialect::WholeText, text);
        assert_eq!(whole(r"a|\w.", "é\n"), Ok(true));
        assert_eq!(whole("a|b", "ab"), Ok(false));
        assert!(whole("a)|(b", "ab").is_err());
    }

    #[test]
    fn ignoring_case_is_cheap_or_refused_in_advance() {
        let wide = format!("(?i){}", r"[a\S]".repeat(200));
        assert_eq!(matches(&wide, Dialect::Go, &"É".repeat(200)), Ok(true));
        assert!(matches(&wide, Dialect::WholeText, "").is_err());
        let ranges = format!("(?i){}", "[ -\u{10ffff}]".repeat(100));
        assert!(matches(&ranges, Dialect::Go, "").is_err());
    }
}
