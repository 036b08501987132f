//! The HTTP/2 connection preface, and the GOAWAY sent at the connection limit.

use crate::net::ProtocolStart;

/// The client connection preface (RFC 9113, 3.4).
pub const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The start of a gRPC connection.
pub(super) const HTTP2: ProtocolStart = ProtocolStart {
    protocol: b"h2",
    // The preface, and the header of the SETTINGS frame that follows it.
    greeting_bytes: HTTP2_PREFACE.len() + 9,
    rejection: goaway,
};

/// Encodes an empty SETTINGS frame and a GOAWAY, before any stream is processed (RFC 9113, 6.5 and
/// 6.8). `why` is the debug data, which clients include in their error.
fn goaway(why: &str) -> Vec<u8> {
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    const GOAWAY: u8 = 7;
    const REFUSED_STREAM: u8 = 7;
    let [.., high, low] = (8 + why.len()).to_be_bytes();
    let head = [0, high, low, GOAWAY, 0, 0, 0, 0, 0];
    [&SETTINGS[..], &head, &[0, 0, 0, 0, 0, 0, 0, REFUSED_STREAM], why.as_bytes()].concat()
}
