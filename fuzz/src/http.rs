//! Fuzzes the parsers of HTTP targets, headers and bodies.

use rumord::internals::daemon::read_untrusted;

/// Parses a request: the target line, header lines, a blank line and the body.
pub fn run(bytes: &[u8]) {
    for status in read_untrusted(bytes) {
        assert!(
            (400..500).contains(&status),
            "expected a 4xx status, got {status}"
        );
    }
}
