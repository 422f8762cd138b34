//! Sentences for the terminal and for the notes of charts.

/// The width at which sentences are wrapped.
const WIDTH: usize = 96;
/// A line never breaks at the first space of these phrases, so that a unit stays with its number.
const NON_BREAKING: [&str; 4] = [" %", " ms ", " s ", "log N"];

/// Breaks a paragraph into lines.
pub fn wrap(text: &str) -> String {
    let mut text = text.to_owned();
    for phrase in NON_BREAKING {
        text = text.replace(phrase, &phrase.replacen(' ', "\u{a0}", 1));
    }

    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < WIDTH => {
                *line += &format!(" {word}");
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines.join("\n").replace('\u{a0}', " ")
}

/// Joins `items` as "a, b and c".
pub fn join_with_and(mut items: Vec<String>) -> String {
    let last = items.pop().unwrap_or_default();
    match items.is_empty() {
        true => last,
        false => format!("{} and {last}", items.join(", ")),
    }
}
