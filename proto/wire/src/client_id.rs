//! The request header in which gRPC and HTTP clients send the client ID that selects their quota.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode, utf8_percent_encode};

/// The header's name. Its value is percent-encoded UTF-8.
pub const HEADER: &str = "highwater-client-id";

/// The length to which an ID is cut, so that it cannot exceed a limit on headers. Quotas treat all
/// IDs of such a length alike.
const SENT_BYTES_MAX: usize = 1_024;

const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// Returns the header value for a client ID. It contains only visible ASCII characters.
pub fn encode(client_id: &str) -> String {
    let sent = &client_id[..client_id.floor_char_boundary(SENT_BYTES_MAX)];
    utf8_percent_encode(sent, ESCAPED).to_string()
}

/// Returns the client ID in a header value. Invalid UTF-8 becomes U+FFFD.
pub fn decode(value: &[u8]) -> Cow<'_, str> {
    percent_decode(value).decode_utf8_lossy()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_survives_as_a_valid_header_value() {
        for client_id in ["billing-1", " 100%41 \n\u{7f}", "größe"] {
            let value = encode(client_id);
            assert!(value.bytes().all(|byte| byte.is_ascii_graphic()), "{value}");
            assert_eq!(decode(value.as_bytes()), client_id);
        }
        assert_eq!(decode(encode(&"€".repeat(9_000)).as_bytes()), "€".repeat(341));
    }
}
