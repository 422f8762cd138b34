//! Refuses a file that would exhaust memory when it is parsed. The parsers of TOML and JSON have no
//! such limit, and a table takes up to a kilobyte for two bytes of text.

const TABLES_MAX: usize = 100_000;
const VALUES_MAX: usize = 500_000;

/// Estimates the contents from the punctuation outside strings and comments.
pub(super) fn check(text: &[u8]) -> Result<(), &'static str> {
    let (mut tables, mut values) = (0, 0);
    for line in text.split(|&byte| byte == b'\n') {
        let (mut bytes, mut quote) = (line.iter(), None);
        values += 1;
        while let Some(&byte) = bytes.next() {
            match (quote, byte) {
                (Some(b'"'), b'\\') => _ = bytes.next(),
                (Some(open), _) => quote = Some(open).filter(|_| byte != open),
                (None, b'"' | b'\'') => quote = Some(byte),
                (None, b'#') => break,
                (None, b'{' | b'[' | b'.') => tables += 1,
                (None, b',') => values += 1,
                (None, _) => {}
            }
        }
    }
    match (tables > TABLES_MAX, values > VALUES_MAX) {
        (true, _) => Err("file has over 100,000 tables and lists; split it"),
        (_, true) => Err("file has over 500,000 values and lines; split it"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structure_is_limited_and_text_is_not() {
        for (start, piece, is_refused) in [
            ("a", ".a", true),
            ("", r#"{"it's":"#, true),
            ("a = [", "1,", true),
            ("", "\n", true),
            (r#"a = "\""#, "{[.,", false),
            ("a = '", "{[.,", false),
            ("# ", "{[.,", false),
        ] {
            let text = start.to_owned() + &piece.repeat(VALUES_MAX + 1);
            assert_eq!(
                check(text.as_bytes()).is_err(),
                is_refused,
                "{start}{piece}"
            );
        }
    }
}
