//! The `stream` target: fuzzes a node with a TCP stream of length-prefixed frames.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use rumord::internals::node::read_stream_frame;
use rumord::internals::wire::STREAM_FRAME_BYTES_MAX;

use super::cluster::Bootstrap;
use super::machine::{JOIN, LATEST, Machine};
use super::script::source;

/// The maximum number of frames. Further input is ignored.
const FRAMES_MAX: usize = 64;
/// The bit of the first byte that makes the frames replies instead of requests.
pub const AS_REPLIES: u8 = 0x80;

/// The first byte selects the source, and whether the frames are requests or replies.
pub fn run(bytes: &[u8]) {
    let Some((&choice, mut unread)) = bytes.split_first() else {
        return;
    };

    let are_replies = choice & AS_REPLIES != 0;
    let bootstrap = match are_replies {
        true => Bootstrap::Join,
        false => Bootstrap::Alone,
    };
    let mut machine = Machine::new(bootstrap);
    if are_replies {
        // Deliver the frames as the reply to a join.
        machine.operate(JOIN, "");
    }

    for count in 0..FRAMES_MAX {
        let Some(frame) = next_frame(&mut unread) else {
            break;
        };
        assert!(frame.len() <= STREAM_FRAME_BYTES_MAX);
        if are_replies {
            machine.reply(LATEST, &frame);
        } else {
            // The first request opens the stream, and the others follow on it.
            let on_last_stream = count > 0;
            machine.request(source(choice), on_last_stream, &frame);
        }
    }

    match are_replies {
        true => machine.end_exchange(LATEST),
        false => machine.close_stream(LATEST),
    }
    machine.run(std::time::Duration::from_secs(1));
}

/// Reads the next frame; `None` at the end or on invalid framing.
fn next_frame(unread: &mut &[u8]) -> Option<Vec<u8>> {
    let reading = pin!(read_stream_frame(unread));
    match reading.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(read) => read.ok().flatten(),
        Poll::Pending => panic!("reading from a slice must not block"),
    }
}

/// Concatenates frames with their length prefixes.
pub fn with_lengths<'a>(frames: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for frame in frames {
        let length = u32::try_from(frame.len()).unwrap_or(u32::MAX);
        bytes.extend(length.to_be_bytes());
        bytes.extend(frame);
    }
    bytes
}
