//! Fuzzes the DNS server.

use rumord::daemon::dns::{answer_untrusted, relay_untrusted};

/// Largest answer to a datagram.
const DATAGRAM_BYTES_MAX: usize = 4096;

/// Answers a message as a datagram and over a stream, and relays it as a recursor's response.
pub fn run(bytes: &[u8]) {
    if let Some(relayed) = relay_untrusted(bytes) {
        assert!(relayed.len() <= 512, "{} bytes", relayed.len());
        assert_eq!(relayed[..2], bytes[..2], "the response has a different id");
        let cut = relayed[2] & 2 != 0;
        assert!(
            cut || relayed[6..10] == bytes[6..10],
            "truncated without the TC flag"
        );
    }
    let answers = answer_untrusted(bytes);
    let is_question = bytes.len() >= 12 && bytes[2] & 0x80 == 0;
    for answer in &answers {
        let Some(answer) = answer else {
            assert!(!is_question, "a query got no response");
            continue;
        };
        assert!(is_question, "responded to a message that is not a query");
        assert_eq!(answer[..2], bytes[..2], "the response has a different id");
        assert_eq!(answer[2] & 0x80, 0x80, "the QR flag is not set");
        assert!(answer[4] == 0 && answer[5] <= 1, "more than one question");
        assert!(answer.len() <= usize::from(u16::MAX));
    }
    if let [Some(datagram), Some(stream)] = &answers {
        let edns = bytes[10..12] != [0, 0];
        let bytes_max = if edns { DATAGRAM_BYTES_MAX } else { 512 };
        assert!(datagram.len() <= bytes_max, "{} bytes", datagram.len());
        let cut = datagram[2] & 2 != 0;
        assert!(
            cut || datagram[6..8] == stream[6..8],
            "truncated without the TC flag"
        );
        assert_eq!(stream[2] & 2, 0, "a TCP response was truncated");
    }
}
