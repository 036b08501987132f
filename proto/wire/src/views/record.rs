//! The keys, values and headers of records.

use std::borrow::Cow;
use std::fmt;

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Serialize, Serializer};

/// Bytes as a string if they are UTF-8, otherwise as `{"base64": ...}`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Text<'a> {
    Utf8(Cow<'a, str>),
    Binary { base64: Base64<'a> },
}

impl<'a> Text<'a> {
    /// Returns the bytes as base64, even if they are UTF-8.
    pub fn binary(bytes: &'a [u8]) -> Self {
        Self::Binary { base64: Base64(bytes.into()) }
    }
}

impl<'a> From<&'a Bytes> for Text<'a> {
    fn from(bytes: &'a Bytes) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) => Self::Utf8(text.into()),
            Err(_) => Self::binary(bytes),
        }
    }
}

impl From<Bytes> for Text<'_> {
    fn from(bytes: Bytes) -> Self {
        match String::from_utf8(bytes.into()) {
            Ok(text) => Self::Utf8(text.into()),
            Err(error) => Self::Binary { base64: Base64(error.into_bytes().into()) },
        }
    }
}

impl fmt::Display for Text<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Utf8(text) => formatter.write_str(text),
            Self::Binary { base64 } => {
                write!(formatter, "base64:{}", Base64Display::new(&base64.0, &STANDARD))
            }
        }
    }
}

/// Any JSON, because client generators mishandle a choice between types.
#[cfg(feature = "json-schema")]
impl schemars::JsonSchema for Text<'_> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Text".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        true.into()
    }
}

/// Bytes that are encoded while they are written, so that the only copy is in the output.
#[derive(Debug)]
pub struct Base64<'a>(pub Cow<'a, [u8]>);

impl Serialize for Base64<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Base64Display::new(&self.0, &STANDARD))
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct HeaderView<'a> {
    pub key: &'a str,
    /// A string if the bytes are UTF-8, otherwise an object with `base64`; null if absent.
    pub value: Option<Text<'a>>,
}

impl<'a> HeaderView<'a> {
    pub fn new(key: &'a str, value: Option<&'a Bytes>) -> Self {
        Self { key, value: value.map(Text::from) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn borrowed_and_owned_bytes_are_text_only_if_they_are_utf8() {
        for (bytes, expected) in [("ü".as_bytes(), "ü"), (&[0xff, 0], "base64:/wA=")] {
            let bytes = Bytes::from_static(bytes);
            assert_eq!(Text::from(&bytes).to_string(), expected);
            assert_eq!(Text::from(bytes).to_string(), expected);
        }
    }
}
