//! What the encoders of all languages share: reading JSON scalars, and reporting a mismatch.
//!
//! Messages name fields but never quote values, which may be confidential.

use std::str::FromStr;

use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost_types::Timestamp;

use crate::json::Json;
use crate::{EncodeError, excerpt};

/// Why a value does not match its schema. The path grows as it is returned through the fields.
pub(crate) struct Mismatch {
    why: String,
    /// From the innermost segment to the outermost.
    path: Vec<String>,
}

impl Mismatch {
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self { why: why.into(), path: Vec::new() }
    }

    pub(crate) fn expected(what: &str, found: &Json) -> Self {
        let found = match found {
            Json::Null => "null",
            Json::Bool(_) => "a boolean",
            Json::Number(_) => "this number",
            Json::String(_) => "this string",
            Json::Array(_) => "an array",
            Json::Object(_) => "an object",
        };
        Self::new(format!("expected {what}, not {found}"))
    }

    pub(crate) fn missing_field(name: &str) -> Self {
        Self::new("this required field is missing").in_field(name)
    }

    pub(crate) fn unknown_field<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Self {
        let why = match &Vec::from_iter(known)[..] {
            [] => "the schema has no such field".to_owned(),
            known => format!("the schema has no such field, only {}", excerpt::list(known)),
        };
        Self::new(why).in_field(name)
    }

    pub(crate) fn in_field(mut self, name: &str) -> Self {
        if name.is_empty() || !name.chars().all(|it| it.is_alphanumeric() || it == '_') {
            return self.in_entry(name);
        }
        self.path.push(excerpt::shorten(name));
        self
    }

    pub(crate) fn in_entry(mut self, key: &str) -> Self {
        self.path.push(format!("[{}]", excerpt::quoted(key)));
        self
    }

    pub(crate) fn in_element(mut self, index: usize) -> Self {
        self.path.push(format!("[{index}]"));
        self
    }

    pub(crate) fn depth(&self) -> usize {
        self.path.len()
    }

    pub(crate) fn into_error(mut self, root: &str) -> EncodeError {
        self.path.push(root.to_owned());
        self.path.reverse();
        EncodeError(format!("{}: {}", excerpt::path(&self.path), self.why))
    }
}

/// An exact number: `digits` divided by ten to the power of `scale`.
pub(crate) struct Scaled {
    pub(crate) is_negative: bool,
    /// Without leading zeros, so zero has none.
    pub(crate) digits: String,
    pub(crate) scale: i64,
}

impl Scaled {
    /// Reads a number, with or without quotes.
    pub(crate) fn read(value: &Json) -> Option<Self> {
        let (Json::Number(text) | Json::String(text)) = value else { return None };
        let unsigned = text.trim_prefix('-');
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if whole.is_empty() || !digits.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        Some(Self {
            is_negative: text.starts_with('-'),
            digits: digits.trim_start_matches('0').to_owned(),
            scale: i64::try_from(fraction.len()).ok()?.checked_sub(exponent.parse().ok()?)?,
        })
    }

    /// Changes the scale, unless that would round the number or take more than `digits_max`.
    pub(crate) fn rescale(mut self, scale: i64, digits_max: usize) -> Option<Self> {
        if !self.digits.is_empty() {
            let shift = isize::try_from(scale.checked_sub(self.scale)?).ok()?;
            let length = self.digits.len().checked_add_signed(shift)?;
            let significant = self.digits.trim_end_matches('0');
            if !(significant.len()..=digits_max).contains(&length) {
                return None;
            }
            self.digits = format!("{significant:0<length$}");
        }
        Some(Self { scale, ..self })
    }

    pub(crate) fn unscaled<T: TryFrom<i128>>(&self) -> Option<T> {
        let magnitude: i128 = if self.digits.is_empty() { 0 } else { self.digits.parse().ok()? };
        T::try_from(if self.is_negative { -magnitude } else { magnitude }).ok()
    }
}

/// Reads an integer exactly. It may be quoted, as JavaScript needs, or written as `5.0` or `1e3`.
pub(crate) fn integer<T: TryFrom<i128>>(value: &Json) -> Result<T, Mismatch> {
    /// The digits of `u64::MAX`.
    const DIGITS_MAX: usize = 20;
    let number = Scaled::read(value).and_then(|it| it.rescale(0, DIGITS_MAX)?.unscaled());
    number.ok_or_else(|| {
        let article = if T::try_from(-1).is_ok() { "a" } else { "an unsigned" };
        Mismatch::expected(&format!("{article} {}-bit integer", 8 * size_of::<T>()), value)
    })
}

pub(crate) fn names_float(value: &Json) -> bool {
    matches!(value.as_str(), Some("NaN" | "Infinity" | "-Infinity"))
}

/// Reads the nearest float. A number beyond its range is an error, not an infinity.
pub(crate) fn float<T: FromStr + Into<f64> + Copy>(value: &Json) -> Result<T, Mismatch> {
    let number = match value {
        Json::Number(text) | Json::String(text) => text.parse::<T>().ok(),
        _ => None,
    };
    number.filter(|&it| it.into().is_finite() || names_float(value)).ok_or_else(|| {
        Mismatch::expected(&format!("a {}-bit floating-point number", 8 * size_of::<T>()), value)
    })
}

pub(crate) fn boolean(value: &Json) -> Result<bool, Mismatch> {
    match value {
        Json::Bool(value) => Ok(*value),
        _ => Err(Mismatch::expected("true or false", value)),
    }
}

pub(crate) fn string(value: &Json) -> Result<&str, Mismatch> {
    value.as_str().ok_or_else(|| Mismatch::expected("a string", value))
}

pub(crate) fn array(value: &Json) -> Result<&[Json], Mismatch> {
    match value {
        Json::Array(items) => Ok(items),
        _ => Err(Mismatch::expected("an array", value)),
    }
}

pub(crate) fn object(value: &Json) -> Result<&[(String, Json)], Mismatch> {
    match value {
        Json::Object(members) => Ok(members),
        _ => Err(Mismatch::expected("an object", value)),
    }
}

/// Reads base64 in either alphabet, with or without padding, as Protobuf's JSON mapping requires.
pub(crate) fn lenient_base64(value: &Json) -> Result<Vec<u8>, Mismatch> {
    const CONFIG: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    static ENGINES: [GeneralPurpose; 2] =
        [GeneralPurpose::new(&STANDARD, CONFIG), GeneralPurpose::new(&URL_SAFE, CONFIG)];
    let bytes = ENGINES.iter().find_map(|engine| engine.decode(value.as_str()?).ok());
    bytes.ok_or_else(|| Mismatch::expected("bytes in base64", value))
}

/// Parses an RFC 3339 time. Its year may have a sign and up to nine digits, as the decoders print.
pub(crate) fn instant(text: &str) -> Option<Timestamp> {
    // `prost-types` would assume UTC, cut off a longer fraction, and overflow on a longer year.
    let has_offset = text.split_once(':')?.1.contains(['Z', 'z', '+', '-']);
    let is_bounded = text.split(|it: char| !it.is_ascii_digit()).all(|run| run.len() <= 9);
    (has_offset && is_bounded).then(|| text.parse().ok()).flatten()
}
