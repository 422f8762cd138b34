//! The `names` target: fuzzes the DNS server with queries, and with the responses of a recursor, which
//! is the upstream server to which it forwards other names.

use std::ops::Range;

use rumord::internals::daemon::dns::{answer_untrusted, relay_untrusted};

/// The largest answer to a datagram without EDNS.
const PLAIN_BYTES_MAX: usize = 512;
/// The largest answer to a datagram with EDNS.
const EDNS_BYTES_MAX: usize = 4096;

// The layout of the DNS header.
const HEADER_BYTES: usize = 12;
const ID: Range<usize> = 0..2;
const ANSWER_COUNT: Range<usize> = 6..8;
const ANSWER_AND_AUTHORITY_COUNTS: Range<usize> = 6..10;
const ADDITIONAL_COUNT: Range<usize> = 10..12;

/// Relays a message as a recursor's response, and answers it as a datagram and over a stream.
pub fn run(bytes: &[u8]) {
    check_relaying(bytes);
    check_answering(bytes);
}

fn check_relaying(bytes: &[u8]) {
    let Some(relayed) = relay_untrusted(bytes) else {
        return;
    };
    assert!(relayed.len() <= PLAIN_BYTES_MAX, "{} bytes", relayed.len());
    assert_eq!(relayed[ID], bytes[ID], "the response has a different id");
    assert!(
        is_truncated(&relayed)
            || relayed[ANSWER_AND_AUTHORITY_COUNTS] == bytes[ANSWER_AND_AUTHORITY_COUNTS],
        "truncated without the TC flag"
    );
}

fn check_answering(bytes: &[u8]) {
    let answers = answer_untrusted(bytes);
    let is_query = bytes.len() >= HEADER_BYTES && !is_response(bytes);
    for answer in &answers {
        let Some(answer) = answer else {
            assert!(!is_query, "a query got no response");
            continue;
        };
        assert!(is_query, "responded to a message that is not a query");
        assert_eq!(answer[ID], bytes[ID], "the response has a different id");
        assert!(is_response(answer), "the QR flag is not set");
        assert!(question_count(answer) <= 1, "more than one question");
        assert!(answer.len() <= usize::from(u16::MAX));
    }

    if let [Some(datagram), Some(stream)] = &answers {
        let may_have_edns = bytes[ADDITIONAL_COUNT] != [0, 0];
        let bytes_max = if may_have_edns {
            EDNS_BYTES_MAX
        } else {
            PLAIN_BYTES_MAX
        };
        assert!(datagram.len() <= bytes_max, "{} bytes", datagram.len());
        assert!(
            is_truncated(datagram) || datagram[ANSWER_COUNT] == stream[ANSWER_COUNT],
            "truncated without the TC flag"
        );
        assert!(!is_truncated(stream), "a TCP response was truncated");
    }
}

/// Whether the QR flag is set.
fn is_response(message: &[u8]) -> bool {
    message[2] & 0x80 != 0
}

/// Whether the TC flag is set.
fn is_truncated(message: &[u8]) -> bool {
    message[2] & 2 != 0
}

fn question_count(message: &[u8]) -> u16 {
    u16::from_be_bytes([message[4], message[5]])
}
