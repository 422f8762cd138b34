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
            // Users, channels and the schemes of URLs.
            '@' | '~' | '#' if !next.is_whitespace() => text.extend([character, ' ']),
            ':' if (previous.is_alphabetic() || next == '/') && !next.is_whitespace() => {
                text.push_str(": ")
            }
            _ if character.is_control() => text.push(' '),
            _ => text.push(character),
        }
        previous = character;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mentions_and_links_become_plain_text() {
        for (line, expected) in [
            ("<!channel> <@U1>", "‹!channel› ‹@ U1›"),
            ("@all ~town-square #ops", "@ all ~ town-square # ops"),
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
        let line = "n3 is dead: dead since 2027-01-10T14:00:00.120Z; 10.0.0.3:7480 is silent. Run `rumord explain n3`";
        assert_eq!(inert(line), line);
    }
}
