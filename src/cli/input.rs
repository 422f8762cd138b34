//! Argument parsers shared by the client commands.

pub(super) mod tag_filter;

use std::time::Duration;

use super::output::print_stderr;
use super::{EXIT_FAILED, EXIT_USAGE, Failure};
use crate::daemon::settings::{Text, add_tag, tag_list_warning};
use crate::member::Tags;
use crate::util::text::shorten;

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    Duration::read(text)
}

/// Rejects idempotency keys that cannot be sent in an HTTP header.
pub(super) fn idempotency_key(text: &str) -> Result<String, String> {
    if text.contains(char::is_control) {
        return Err(format!(
            "invalid key {text:?}: expected printable ASCII characters"
        ));
    }
    Ok(text.into())
}

/// Parses `KEY[=VALUE]` arguments by the same rules as the agent's `--tag`.
pub(super) fn tags(arguments: &[String]) -> Result<Tags, Failure> {
    let mut tags = Tags::new();
    for argument in arguments {
        // An empty or repeated key is a usage error. Any other invalid tag exits as if the agent had rejected it.
        let key = argument.split('=').next().unwrap_or_default();
        let code = if key.is_empty() || tags.contains_key(key) {
            EXIT_USAGE
        } else {
            EXIT_FAILED
        };
        add_tag(&mut tags, argument).map_err(|reason| Failure::new(code, reason))?;
        warn_of_tag_list(argument);
    }
    Ok(tags)
}

pub(super) fn warn_of_tag_list(text: &str) {
    if let Some(warning) = tag_list_warning(text) {
        print_stderr(&format!("warning: {}", shorten(&warning)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_need_a_unique_key() {
        let parse = |line: &str| tags(&line.split(' ').map(String::from).collect::<Vec<_>>());
        let tags = parse("zone=a=b canary= primary").expect("valid");
        assert_eq!(
            [&tags["zone"], &tags["canary"], &tags["primary"]],
            ["a=b", "", ""]
        );
        assert_eq!(parse("zone:a").expect_err("bad key").code, EXIT_FAILED);
        for invalid in ["=a", "a=1 a=2"] {
            assert_eq!(parse(invalid).expect_err(invalid).code, EXIT_USAGE);
        }
    }
}
