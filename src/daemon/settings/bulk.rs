//! Refuses a file that would exhaust memory when it is parsed. The parsers of TOML and JSON have no
//! such limit, and a table takes up to a kilobyte for two bytes of text.

const TABLES_MAX: usize = 100_000;
const TOKENS_MAX: usize = 1_500_000;

/// Estimates the contents from the tokens. A string or a comment is one.
pub(super) fn check(mut text: &[u8]) -> Result<(), &'static str> {
    let (mut tables, mut tokens) = (0, 0);
    while let Some(&first) = text.first() {
        let run = |is_part: fn(&u8) -> bool| text.iter().take_while(|it| is_part(it)).count();
        let length = match first {
            b'"' | b'\'' => string_length(text, first),
            b'#' => run(|&it| it != b'\n'),
            b' ' => run(|&it| it == b' '),
            _ => run(|it| it.is_ascii_alphanumeric() || b"_-".contains(it)).max(1),
        };
        text = text.get(length..).unwrap_or_default();
        tables += usize::from(b"{[.".contains(&first));
        tokens += 1;
        if tables > TABLES_MAX {
            return Err("file has over 100,000 tables and lists; split it");
        }
        if tokens > TOKENS_MAX {
            return Err("file has over 1,500,000 tokens; split it");
        }
    }
    Ok(())
}

/// The length of the string at the start of `text`. Only one in triple quotes spans lines.
fn string_length(text: &[u8], quote: u8) -> usize {
    let triple = [quote; 3];
    let is_long = text.starts_with(&triple);
    let delimiter = &triple[..if is_long { 3 } else { 1 }];
    let mut at = delimiter.len();
    while let Some(rest) = text.get(at..).filter(|it| !it.is_empty()) {
        if rest.starts_with(delimiter) {
            // A long string may end in two quotes of its own.
            return at
                + rest
                    .iter()
                    .take(2 * delimiter.len() - 1)
                    .take_while(|&&it| it == quote)
                    .count();
        }
        if rest[0] == b'\n' && !is_long {
            break;
        }
        at += 1 + usize::from(rest[0] == b'\\' && quote == b'"');
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structure_is_limited_and_text_is_not() {
        for (start, piece, is_refused) in [
            ("a", ".a", true),
            ("", r#"{"it's":"#, true),
            ("a = ['''it's'''', ", "{a=1},", true),
            ("a = 'open\n", "1,", true),
            ("", "=", true),
            ("", "\n", true),
            (r#"a = "\""#, "{", false),
            ("a = '''", "'.\n", false),
            ("# ", "[", false),
        ] {
            let text = start.to_owned() + &piece.repeat(TOKENS_MAX + 1);
            assert_eq!(
                check(text.as_bytes()).is_err(),
                is_refused,
                "{start}{piece}"
            );
        }
    }
}
