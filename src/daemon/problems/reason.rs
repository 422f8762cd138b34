//! Rewords the `reason` of an instance or a check for people. The page's `reasons.js` does the same.

/// Precedes the body in the output of an HTTP check.
const BODY_MARK: &str = " Output:";

/// The operator's note, if the `reason` of the instance `id` is a drain. It may be empty.
pub(crate) fn drain_note<'a>(reason: &'a str, id: &str) -> Option<&'a str> {
    let of_instance = || {
        reason
            .strip_prefix("_service_maintenance:")?
            .strip_prefix(id)
    };
    match reason
        .strip_prefix("_node_maintenance")
        .or_else(of_instance)?
    {
        " is critical" => Some(""),
        rest => rest.strip_prefix(": "),
    }
}

/// The `reason` of the instance `id`, with "drained" for a drain, and without an error page.
pub(crate) fn brief(reason: &str, id: &str) -> String {
    match drain_note(reason, id) {
        Some("") => "drained".into(),
        Some(note) => format!("drained: {note}"),
        None => without_markup(reason).into(),
    }
}

/// The tags with which error pages begin.
const OPENING_TAGS: [&str; 10] = [
    "html", "head", "title", "meta", "body", "h1", "div", "p", "pre", "!--",
];

/// Cuts off an HTML document. Any other output stays, because it often names the cause.
pub(crate) fn without_markup(reason: &str) -> &str {
    let folded = reason.to_ascii_lowercase();
    let starts_page = |&at: &usize| {
        let rest = &folded[at + 1..];
        let is_tag = |name: &str| {
            rest.strip_prefix(name)
                .is_some_and(|end| end.starts_with(['>', ' ', '\t', '\r', '\n']))
        };

        // A body may omit the outer tags. Elsewhere, a single tag is part of a message.
        let is_body = reason[..at].trim_end().ends_with(BODY_MARK);
        is_tag("!doctype html")
            || (is_tag("?xml") && (rest.contains("<!doctype html") || rest.contains("<html")))
            || (is_tag("html") && rest.contains('<'))
            || (is_body && OPENING_TAGS.into_iter().any(is_tag))
    };

    let page = folded
        .match_indices('<')
        .map(|(at, _)| at)
        .find(starts_page);
    let head = reason[..page.unwrap_or(reason.len())].trim_end();
    match head.strip_suffix(BODY_MARK) {
        Some(status) => status,
        None if page.is_some() => head.trim_end_matches(':'),
        None => reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drains_and_error_pages_are_shortened() {
        for (reason, expected) in [
            ("_service_maintenance:a: b: deploy", "drained: deploy"),
            ("_service_maintenance:a: b is critical", "drained"),
            ("_node_maintenance: <html>", "drained: <html>"),
            (
                "up: 502 Bad Gateway Output: \n<h1>Oops",
                "up: 502 Bad Gateway",
            ),
            ("up: 502 Bad Gateway Output:", "up: 502 Bad Gateway"),
            ("up: 404 Output: <title>Not Found</title>", "up: 404"),
            ("up: 502 Output: <?xml version='1.0'?>\n<html>", "up: 502"),
            ("curl: <html lang=en>\n<head>", "curl"),
            ("curl: é <!DOCTYPE html><html>", "curl: é"),
        ] {
            assert_eq!(brief(reason, "a: b"), expected);
        }
    }

    #[test]
    fn other_reasons_stay_whole() {
        for reason in [
            r#"up: 503 Service Unavailable Output: {"db": "down"}"#,
            "backup failed. Output: <none> for volume 3",
            "up: 503 Output: <error>disk full</error>",
            "up: 503 Output: <header> is missing",
            "expected JSON, but got <html> from the proxy",
            "disk: free space <5 %",
            "_node_maintenance_script: failed",
            "",
        ] {
            assert_eq!(brief(reason, "web"), reason);
        }
    }
}
