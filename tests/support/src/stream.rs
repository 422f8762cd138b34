//! Reads from a connection that its peer closes.
//!
//! A close arrives as a reset if the peer has unread data, or if more data reaches it afterwards.

use std::io::{self, ErrorKind, Read};

/// Reads until the peer closes, in either way. Any other error, such as a timeout, is returned.
pub fn read_until_closed(mut stream: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    closed(stream.read_to_end(&mut bytes))?;
    Ok(bytes)
}

/// Like [`read_until_closed`], for text.
#[track_caller]
pub fn text_until_closed(stream: impl Read) -> String {
    let bytes = read_until_closed(stream).expect("the peer closes the connection");
    String::from_utf8(bytes).expect("the peer sends text")
}

/// Accepts a reset as the `outcome` of `read_to_end`, which keeps the bytes that came before it.
pub fn closed(outcome: io::Result<usize>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() != ErrorKind::ConnectionReset => Err(error),
        _ => Ok(()),
    }
}
