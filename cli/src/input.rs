//! Decodes UTF-8, or UTF-16 with a byte order mark, and splits it into lines at LF or CRLF.
//!
//! Input that is not UTF-16 is passed through without validation, so lines may be binary.

use std::fs::File;
use std::io;
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use highwater_client::{LARGE_RECORD_BYTES_MAX, bounded, typed};
use tokio::io::{AsyncBufRead, AsyncBufReadExt};

/// The maximum line length: the largest event as JSON, in which an escaped byte takes up to six.
/// The client enforces the topic's own size limit.
const LINE_BYTES_MAX: usize = 6 * LARGE_RECORD_BYTES_MAX + (1 << 20);
/// The UTF-8 byte order mark, which many Windows programs write.
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";
/// The end-of-file marker, which `copy /a` and other DOS programs write after the last line.
const CTRL_Z: u8 = 0x1a;

/// Reads input as it arrives, without its byte order mark and end-of-file marker, and converts
/// UTF-16 to UTF-8.
pub(crate) struct Chunks<R> {
    input: R,
    /// The first bytes, until there are enough to find a byte order mark.
    head: Option<Vec<u8>>,
    utf16: Option<Decoder>,
    /// The last two decoded bytes.
    tail: [u8; 2],
    /// Whether the input may be binary, so that only a Ctrl-Z on a line of its own is a marker.
    may_be_binary: bool,
    is_end: bool,
}

impl<R: AsyncBufRead + Unpin> Chunks<R> {
    pub(crate) fn new(input: R) -> Self {
        Self {
            input,
            head: Some(Vec::new()),
            utf16: None,
            tail: [0; 2],
            may_be_binary: false,
            is_end: false,
        }
    }

    pub(crate) fn is_utf16(&self) -> bool {
        self.utf16.is_some()
    }

    /// Returns more of the input, or `None` at its end. Cancel safe.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut text = Vec::new();
        while text.is_empty() && !self.is_end {
            text.extend_from_slice(self.input.fill_buf().await?);
            self.input.consume(text.len());
            self.is_end = text.is_empty();
            if let Some(mut head) = self.head.take() {
                head.append(&mut text);
                // Three bytes distinguish all byte order marks, and none contains a line feed.
                if head.len() < UTF8_BOM.len() && !head.contains(&b'\n') && !self.is_end {
                    self.head = Some(head);
                    continue;
                }
                let (encoding, bom_bytes) = Encoding::for_bom(&head).unwrap_or((UTF_8, 0));
                self.utf16 =
                    (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
                text = head.split_off(bom_bytes);
            }
            if let Some(decoder) = &mut self.utf16 {
                text = decode(decoder, &text, self.is_end)?;
            }
            self.hold_back_marker(&mut text);
        }
        Ok(Some(text).filter(|text| !text.is_empty()))
    }

    /// Holds back a Ctrl-Z that may be the marker, until more input shows that it is data.
    fn hold_back_marker(&mut self, text: &mut Vec<u8>) {
        let may_be_binary = self.may_be_binary;
        let is_marker =
            |[before, last]: [u8; 2]| last == CTRL_Z && (before == b'\n' || !may_be_binary);
        let was_marked = is_marker(self.tail);
        self.tail = match text[..] {
            [] => return,
            [last] => [self.tail[1], last],
            [.., before, last] => [before, last],
        };
        if was_marked {
            text.insert(0, CTRL_Z);
        }
        if is_marker(self.tail) {
            text.pop();
        }
    }
}

/// An asynchronous line reader.
pub(crate) struct Lines<R> {
    chunks: Chunks<R>,
    /// Decoded bytes, consumed up to `at`.
    text: Vec<u8>,
    at: usize,
    line: Vec<u8>,
    number: u64,
    embedded_boms: u64,
    has_cr_line_endings: bool,
}

impl<R: AsyncBufRead + Unpin> Lines<R> {
    pub(crate) fn new(input: R) -> Self {
        Self {
            chunks: Chunks { may_be_binary: true, ..Chunks::new(input) },
            text: Vec::new(),
            at: 0,
            line: Vec::new(),
            number: 0,
            embedded_boms: 0,
            has_cr_line_endings: false,
        }
    }

    pub(crate) fn is_utf16(&self) -> bool {
        self.chunks.is_utf16()
    }

    /// Returns the 1-based number of the line that was last read or failed.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns how many lines after the first start with a byte order mark, as happens when files
    /// are concatenated. These marks are kept, since they may be intentional.
    pub(crate) fn embedded_boms(&self) -> u64 {
        self.embedded_boms
    }

    /// Whether the whole input was one unterminated line containing carriage returns, which
    /// suggests classic Mac OS line endings. The line is not split, since the carriage returns may
    /// be intentional.
    pub(crate) fn has_cr_line_endings(&self) -> bool {
        self.has_cr_line_endings
    }

    /// Returns the next line without its terminator, or `None` at the end of the input. Cancel
    /// safe.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let rest = &self.text[self.at..];
            let end = rest.iter().position(|byte| *byte == b'\n');
            let taken = &rest[..end.unwrap_or(rest.len())];
            if self.line.len() + taken.len() > LINE_BYTES_MAX {
                self.number += 1;
                return Err(io::Error::other(format!("longer than {LINE_BYTES_MAX} bytes")));
            }
            self.line.extend_from_slice(taken);
            self.at += taken.len();
            if end.is_some() {
                self.at += 1;
                if self.line.last() == Some(&b'\r') {
                    self.line.pop();
                }
                return Ok(Some(self.take_line()));
            }
            match self.chunks.next().await.inspect_err(|_| self.number += 1)? {
                Some(text) => (self.text, self.at) = (text, 0),
                None if self.line.is_empty() => return Ok(None),
                None => {
                    self.has_cr_line_endings = self.number == 0 && self.line.contains(&b'\r');
                    return Ok(Some(self.take_line()));
                }
            }
        }
    }

    fn take_line(&mut self) -> Vec<u8> {
        self.number += 1;
        self.embedded_boms += u64::from(self.number > 1 && self.line.starts_with(UTF8_BOM));
        std::mem::take(&mut self.line)
    }
}

/// Reads and decodes a file of at most `mib_max` MiB, or standard input if `path` is `-`.
pub(crate) fn read_text(path: &Path, mib_max: u32) -> io::Result<String> {
    let content = match path.as_os_str() == "-" {
        true => bounded::read(io::stdin(), mib_max)?,
        false => bounded::read(File::open(path)?, mib_max)?,
    };
    typed::text(&content).map_err(io::Error::other)
}

/// Converts the next part of a UTF-16 stream to UTF-8.
fn decode(decoder: &mut Decoder, utf16: &[u8], is_end: bool) -> io::Result<Vec<u8>> {
    let bytes_max = decoder.max_utf8_buffer_length_without_replacement(utf16.len());
    let mut text = String::with_capacity(bytes_max.expect("a buffer is far smaller than memory"));
    match decoder.decode_to_string_without_replacement(utf16, &mut text, is_end) {
        (DecoderResult::InputEmpty, _) => Ok(text.into_bytes()),
        _ => Err(io::Error::other(
            "has a UTF-16 byte order mark but is not valid UTF-16: save it as UTF-8",
        )),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, BufReader};

    use super::*;

    /// Returns the lines of `input`, read in chunks of `chunk_bytes` bytes.
    async fn lines(input: &[u8], chunk_bytes: usize) -> io::Result<Vec<String>> {
        let mut lines = Lines::new(BufReader::with_capacity(chunk_bytes, input));
        let mut all = Vec::new();
        while let Some(line) = lines.next().await? {
            all.push(String::from_utf8(line).unwrap());
        }
        assert_eq!(lines.number(), all.len() as u64);
        Ok(all)
    }

    #[tokio::test]
    async fn encodings_and_line_endings_yield_the_same_lines() {
        let text = "k\u{fc}:one\r\n\r\n\u{1f30a}:three";
        let with_bom = format!("\u{feff}{text}");
        let utf16 = |order: fn(u16) -> [u8; 2]| with_bom.encode_utf16().flat_map(order).collect();
        let files: [Vec<u8>; 5] = [
            text.into(),
            with_bom.clone().into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            text.replace('\r', "").into(),
        ];
        for file in files {
            for chunk_bytes in [1, 3, 4, 1_000] {
                let read = lines(&file, chunk_bytes).await.unwrap();
                assert_eq!(
                    read,
                    ["k\u{fc}:one", "", "\u{1f30a}:three"],
                    "{file:?} by {chunk_bytes}"
                );
            }
        }
        assert_eq!(lines(b"", 8).await.unwrap(), [""; 0]);
        assert_eq!(lines(b"a", 8).await.unwrap(), ["a"]);
        assert_eq!(lines(b"\n", 8).await.unwrap(), [""]);
    }

    #[tokio::test]
    async fn ctrl_z_is_dropped_only_after_the_last_line() {
        for (input, expected) in [
            ("one\r\n\x1a", &["one"][..]),
            ("one\n\x1a\n\x1atwo\n\x1a", &["one", "\x1a", "\x1atwo"]),
            ("one\x1a", &["one\x1a"]),
        ] {
            for chunk_bytes in [1, 2, 5, 1_000] {
                let read = lines(input.as_bytes(), chunk_bytes).await.unwrap();
                assert_eq!(read, expected, "{input:?} by {chunk_bytes}");
            }
        }
    }

    #[tokio::test]
    async fn text_needs_no_line_feed_before_its_ctrl_z() {
        let mut chunks = Chunks::new(&b"1,\x1a2\x1a"[..]);
        assert_eq!(chunks.next().await.unwrap().unwrap(), b"1,\x1a2");
        assert_eq!(chunks.next().await.unwrap(), None);
    }

    #[tokio::test]
    async fn short_first_line_does_not_wait_for_more_input() {
        for (input, line) in [(&b"x\n"[..], &b"x"[..]), (b"\n", b""), (b"\r\n", b"")] {
            let (_open, silent) = tokio::io::duplex(1);
            let mut lines = Lines::new(BufReader::new(input.chain(silent)));
            let first = lines.next().now_or_never().expect("the line is complete");
            assert_eq!(first.unwrap().unwrap(), line);
        }
    }

    #[tokio::test]
    async fn binary_input_passes_through_unchanged() {
        let mut lines = Lines::new(&b"\xff\x00\x01\n\xfe\n"[..]);
        assert_eq!(lines.next().await.unwrap().unwrap(), b"\xff\x00\x01");
        assert_eq!(lines.next().await.unwrap().unwrap(), b"\xfe");
        assert_eq!(lines.next().await.unwrap(), None);
    }

    #[tokio::test]
    async fn embedded_boms_are_counted_and_kept() {
        let mut input = Lines::new("\u{feff}a\n\u{feff}b\n".as_bytes());
        assert_eq!(input.next().await.unwrap().unwrap(), b"a");
        assert_eq!(input.next().await.unwrap().unwrap(), "\u{feff}b".as_bytes());
        assert_eq!(input.embedded_boms(), 1);
    }

    #[tokio::test]
    async fn cr_only_line_endings_are_detected() {
        for (text, expected) in
            [("a\rb\r", true), ("a\rb\n", false), ("a\r\nb\rc", false), ("a", false)]
        {
            let mut input = Lines::new(text.as_bytes());
            while input.next().await.unwrap().is_some() {}
            assert_eq!(input.has_cr_line_endings(), expected, "{text:?}");
        }
    }

    #[tokio::test]
    async fn oversized_or_undecodable_line_is_an_error() {
        let endless = vec![b'x'; LINE_BYTES_MAX + 1];
        let mut input = Lines::new(&endless[..]);
        assert!(input.next().await.is_err());
        assert_eq!(input.number(), 1);
        assert!(lines(b"\xff\xfea\x00\n", 2).await.is_err());
    }

    struct FailingDisk;

    impl tokio::io::AsyncRead for FailingDisk {
        fn poll_read(
            self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
            _: &mut tokio::io::ReadBuf<'_>,
        ) -> std::task::Poll<io::Result<()>> {
            Err(io::Error::other("bad sector")).into()
        }
    }

    #[tokio::test]
    async fn read_error_is_not_the_end_and_belongs_to_the_unfinished_line() {
        let input = tokio::io::AsyncReadExt::chain(&b"one\ntw"[..], FailingDisk);
        let mut lines = Lines::new(tokio::io::BufReader::new(input));
        assert_eq!(lines.next().await.unwrap().unwrap(), b"one");
        lines.next().await.unwrap_err();
        assert_eq!(lines.number(), 2);
    }
}
