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

/// Cuts off an error page. A body of plain text or JSON stays, because it often names the cause.
pub(crate) fn without_markup(reason: &str) -> &str {
    let body = reason.split_once(BODY_MARK).filter(|(_, body)| {
        let first = body.trim_start().chars().next();
        first.is_none_or(|it| it == '<')
    });
    let folded = reason.to_ascii_lowercase();
    let page = ["<!doctype", "<html"].iter().find_map(|it| folded.find(it));
    match body.map(|(head, _)| head.len()).or(page) {
        Some(end) => reason[..end].trim_end_matches([' ', ':']),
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
            ("curl: é <!DOCTYPE html><html>", "curl: é"),
        ] {
            assert_eq!(brief(reason, "a: b"), expected);
        }
    }

    #[test]
    fn other_reasons_stay_whole() {
        for reason in [
            r#"up: 503 Service Unavailable Output: {"db": "down"}"#,
            "disk: free space <5 %",
            "_node_maintenance_script: failed",
            "",
        ] {
            assert_eq!(brief(reason, "web"), reason);
        }
    }
}
