//! The address of the agent that a client command contacts.

use http::Uri;

use crate::daemon::settings::DEFAULT_HTTP_PORT;
use crate::node::AddressSpec;

pub(super) const HTTP: &str = "http://";
pub(super) const HTTPS: &str = "https://";

/// Turns a URL or `HOST[:PORT]` into a scheme, an authority and a path prefix, without a trailing slash.
///
/// A URL defaults to its scheme's port, and a bare host to the agent's. Listen addresses work too, because
/// agents and clients share `RUMORD_HTTP`.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    const EXPECTED: &str = "expected HOST[:PORT], http://HOST:PORT or https://HOST:PORT";

    let text = text.trim();
    // `RUMORD_HTTP=off` turns an agent's API off. A client would otherwise take the word for a host name.
    if text.eq_ignore_ascii_case("off") {
        return Err(
            "the HTTP API is turned off; use --http to select an agent that serves it".into(),
        );
    }

    let is_url = text.contains("://");
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let scheme = scheme.to_ascii_lowercase();
    let (authority, prefix) = match rest.find('/') {
        // The slash of a network such as 10.0.0.0/8 does not start a path.
        Some(slash) if is_url || rest.parse::<AddressSpec>().is_err() => rest.split_at(slash),
        _ => (rest, ""),
    };
    // The user information keeps its `@`, and is empty if there is none.
    let (user, address) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));

    let is_http = matches!(scheme.as_str(), "http" | "https");
    if !is_http || address.is_empty() || rest.contains(['?', '#']) {
        return Err(EXPECTED.into());
    }

    let spec = address
        .parse::<AddressSpec>()
        .map_err(|error| error.to_string())?;
    let with_port = spec
        .authority(DEFAULT_HTTP_PORT)
        .map_err(|error| error.to_string())?;
    let without_port = with_port.rsplit_once(':').map_or("", |(host, _)| host);
    let address = match spec.port() {
        Some(0) => return Err("the port must be a number from 1 to 65535".into()),
        None if is_url => without_port,
        _ => &with_port,
    };

    let base = format!("{scheme}://{user}{address}{}", prefix.trim_end_matches('/'));
    base.parse::<Uri>().map_err(|_| EXPECTED)?;
    Ok(base)
}

/// A hint for error messages if `base` has no port, which is usually an oversight.
pub(super) fn port_hint(base: &str) -> Option<String> {
    let uri = base
        .parse::<Uri>()
        .ok()
        .filter(|uri| uri.port().is_none())?;
    let port = if uri.scheme_str() == Some("https") {
        443
    } else {
        80
    };
    Some(format!(
        "the URL implies port {port}, but agents default to port {DEFAULT_HTTP_PORT}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_and_urls_are_accepted() {
        for (text, base) in [
            ("127.0.0.1", "http://127.0.0.1:7481"),
            ("http://127.0.0.1:7481/", "http://127.0.0.1:7481"),
            ("::1", "http://[::1]:7481"),
            ("[::1]:7481", "http://[::1]:7481"),
            (":9000", "http://127.0.0.1:9000"),
            ("127.0.0.0/8", "http://127.0.0.1:7481"),
            (" HTTPS://n1:7481/\n", "https://n1:7481"),
            ("http://host/prefix/", "http://host/prefix"),
            ("host:1/a/b", "http://host:1/a/b"),
            ("http://user:secret@host:1", "http://user:secret@host:1"),
        ] {
            assert_eq!(parse(text).expect(text), base);
        }
        for invalid in [
            "ftp://127.0.0.1",
            "",
            "http://",
            "https://",
            "http://a b",
            "off",
            "n1:74810",
            "127.0.0.1:0",
            "n1/?a=b",
            "n1/a b",
        ] {
            assert!(parse(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn a_url_without_a_port_gives_a_hint() {
        assert!(port_hint("http://n1/a").is_some_and(|hint| hint.contains("port 80")));
        assert_eq!(port_hint("http://n1:80"), None);
    }
}
