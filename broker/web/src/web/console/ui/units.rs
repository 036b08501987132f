//! Durations and sizes in forms, as people type and read them.

use highwater_wire::duration;
use highwater_wire::quantity::{Quantity, sum_terms};

/// How a form shows a limit that is not set.
pub(in crate::web) const UNLIMITED: &str = "unlimited";

/// Parses `90 minutes`, `1.5h`, `1h 30m` or `2.5 GiB`. Every number but 0 needs a unit: a user who
/// types `30` means days, not milliseconds.
pub(in crate::web) fn parse(quantity: Quantity, text: &str) -> Result<u64, String> {
    if quantity == Quantity::Duration {
        return Ok(duration::parse_ms(text)?);
    }
    let factor = |unit: &str| match unit {
        "byte" | "bytes" => Some(1),
        _ => quantity.read(&format!("1{unit}")).map(u128::from),
    };
    match text.trim() {
        "0" => Ok(0),
        text if text.parse::<f64>().is_ok() => Err("needs a unit, as in 500MiB or 10GiB".into()),
        text => sum_terms(&text.to_lowercase(), factor)
            .and_then(|bytes| bytes.try_into().ok())
            .ok_or_else(|| format!("'{text}' is not valid; write it as in 500MiB or 10GiB")),
    }
}

/// Formats `value` without rounding, in the largest unit that divides it.
pub(in crate::web) fn format(quantity: Quantity, value: u64) -> String {
    let units: &[&str] = match quantity {
        Quantity::Size => &["TiB", "TB", "GiB", "GB", "MiB", "MB", "KiB", "kB", "B"],
        Quantity::Duration => &["d", "h", "min", "s", "ms"],
        Quantity::Count => &[],
    };
    let exact = |unit: &&str| {
        let factor = quantity.read(&format!("1{unit}"))?;
        (value > 0 && value.is_multiple_of(factor)).then(|| format!("{}{unit}", value / factor))
    };
    units.iter().find_map(exact).unwrap_or_else(|| value.to_string())
}

/// Whether `text` is a way to write that there is no limit.
pub(in crate::web) fn is_unlimited(text: &str) -> bool {
    [UNLIMITED, "-1", "forever", "infinite"].iter().any(|word| word.eq_ignore_ascii_case(text))
}

#[cfg(test)]
mod tests {
    use Quantity::{Duration, Size};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_are_read_as_people_type_them() {
        for text in ["36h", " 36 Hours ", "1.5d", "1.5 days", "1d 12h", "1 day 720min", "129_600s"]
        {
            assert_eq!(parse(Duration, text), Ok(129_600_000), "{text}");
        }
        assert_eq!(parse(Duration, "2 weeks"), parse(Duration, "14d"));
        assert_eq!((parse(Size, "1.5 GiB"), parse(Size, ".5kb")), (Ok(3 << 29), Ok(500)));
        assert_eq!((parse(Size, "0"), parse(Size, "7 bytes")), (Ok(0), Ok(7)));
        for text in [
            "", "30", "1d 12", "1d 0", "d", "-5m", "1,5h", "1.2.3h", "1GiB", "1 month", "6M",
            "9e99d",
        ] {
            assert!(parse(Duration, text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn formatting_loses_nothing(number in any::<u64>(), shift in 0..64_u32, factor in prop::sample::select(&[1_u64, 1_000, 1_024, 3_600_000][..])) {
            let value = (number >> shift).saturating_mul(factor);
            for quantity in [Duration, Size] {
                prop_assert_eq!(parse(quantity, &format(quantity, value)), Ok(value));
            }
        }
    }
}
