//! Makes text from members and checks safe for Slack and Mattermost.

/// A longer line is cut.
const LINE_CHARS_MAX: usize = 500;

/// Returns `line` in a form that mentions nobody and has no link.
///
/// Both programs also link bare host names and URLs, and offer no escape for those. The changes are visible, because
/// an invisible character would break a copied command without a hint.
pub(super) fn inert(line: &str) -> String {
    let mut text = String::new();
    let mut previous = ' ';
    let mut characters = line.chars().take(LINE_CHARS_MAX).peekable();
    while let Some(character) = characters.next() {
        let next = characters.peek().copied().unwrap_or(' ');
        match character {
            // Slack's `<!channel>` and `<URL|label>`.
            '<' => text.push('‹'),
            '>' => text.push('›'),
            // Markdown's `[label](URL)`.
            '(' if previous == ']' => text.push_str(" ("),
            '.' if !previous.is_whitespace() && next.is_alphabetic() => text.push_str("[.]"),
            // Users, channels, and entities such as `&commat;`, which Mattermost decodes first.
            '@' | '~' | '#' | '&' if !next.is_whitespace() => text.extend([character, ' ']),
            ':' if next == '/' || ends_with_scheme(&text) => text.push_str(": "),
            _ if character.is_control() => text.push(' '),
            _ => text.push(character),
        }
        previous = character;
    }
    text
}

/// Whether `text` ends with a scheme that forms a link without `//`.
fn ends_with_scheme(text: &str) -> bool {
    let word = text
        .rsplit(|character: char| !character.is_alphabetic())
        .next();
    word.is_some_and(|word| {
        ["mailto", "tel"]
            .iter()
            .any(|scheme| word.eq_ignore_ascii_case(scheme))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mentions_and_links_become_plain_text() {
        for (line, expected) in [
            ("<!channel> <@U1>", "‹!channel› ‹@ U1›"),
            ("@all ~town-square #ops", "@ all ~ town-square # ops"),
            ("&commat;all &#64;all", "& commat;all & # 64;all"),
            ("[pay](/login)", "[pay] (/login)"),
            ("https://evil.example/x", "https: //evil[.]example/x"),
            ("s3://1.2.3.4 mailto:a@b", "s3: //1.2.3.4 mailto: a@ b"),
            ("www.evil.example", "www[.]evil[.]example"),
            ("ok\n[a]: b", "ok [a]: b"),
        ] {
            assert_eq!(inert(line), expected);
        }
    }

    #[test]
    fn an_ordinary_description_is_unchanged() {
        let line = "n3 is dead: dead since 2027-01-10T14:00:00.120Z; service:web on 10.0.0.3:80 is critical. Run `rumord explain n3`";
        assert_eq!(inert(line), line);
    }
}
