//! Rendering records as JSON within the node's memory budget. Escapes can make the text six times
//! the size of a record.

use std::io;

use serde::Serialize;

use crate::budget::{MemoryBudget, Reservation};
use crate::error::BrokerError;

/// Skips the byte order mark that some editors put at the start of a file (RFC 8259, section 8.1).
pub(super) fn without_bom(text: &[u8]) -> &[u8] {
    text.trim_prefix("\u{feff}".as_bytes())
}

/// Renders `value` as JSON. If the text exceeds `covered_bytes`, this first waits for a
/// reservation, which the caller keeps until the text is sent.
pub(super) async fn render(
    budget: &MemoryBudget,
    topic: &str,
    value: &(impl Serialize + Sync),
    covered_bytes: usize,
) -> Result<(Vec<u8>, Reservation), BrokerError> {
    let bytes = match render_within(value, Vec::new(), covered_bytes)? {
        LimitedWriter { text, bytes, .. } if text.len() == bytes => {
            return Ok((text, Reservation::default()));
        }
        LimitedWriter { bytes, .. } => bytes,
    };
    let memory = budget.reserve(topic, bytes).await?;
    Ok((render_within(value, Vec::with_capacity(bytes), bytes)?.text, memory))
}

fn render_within(
    value: &impl Serialize,
    text: Vec<u8>,
    bytes_max: usize,
) -> Result<LimitedWriter, BrokerError> {
    let mut out = LimitedWriter { text, bytes: 0, bytes_max };
    serde_json::to_writer(&mut out, value)
        .map_err(|error| BrokerError::Internal(format!("rendering JSON failed: {error}")))?;
    Ok(out)
}

/// A writer that stores up to `bytes_max` bytes, and counts all bytes written.
struct LimitedWriter {
    text: Vec<u8>,
    bytes: usize,
    bytes_max: usize,
}

impl io::Write for LimitedWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes += bytes.len();
        if self.bytes <= self.bytes_max {
            self.text.extend_from_slice(bytes);
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn only_text_above_covered_bytes_needs_a_reservation() {
        let budget = MemoryBudget::new("test memory", 1 << 20, &Arc::default());
        let expected = br#""\u0000\u0000""#;
        for (covered, is_reserved) in [(expected.len(), false), (expected.len() - 1, true)] {
            let (text, memory) = render(&budget, "t", &"\0\0", covered).await.unwrap();
            assert_eq!((&text[..], !memory.is_empty()), (&expected[..], is_reserved));
        }
    }
}
