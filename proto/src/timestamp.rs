//! Converts between milliseconds since the Unix epoch and RFC 3339 text.

use prost_types::Timestamp;

/// Parses a date, or a date and time. The seconds are optional, and the zone defaults to UTC.
pub fn parse(text: &str) -> Option<i64> {
    let timestamp = text.parse::<Timestamp>().ok().or_else(|| {
        let (minutes, zone) = text.split_at_checked("2026-01-31T12:00".len())?;
        format!("{minutes}:00{zone}").parse().ok().filter(|_| !zone.starts_with('.'))
    })?;
    let ms = timestamp.seconds.checked_mul(1_000)?;
    Some(ms.saturating_add(i64::from(timestamp.nanos) / 1_000_000))
}

/// Formats a time in UTC. A whole second has no fraction.
pub fn rfc3339(ms: i64) -> String {
    let nanos = i32::try_from(ms.rem_euclid(1_000) * 1_000_000).unwrap_or(0);
    Timestamp { seconds: ms.div_euclid(1_000), nanos }.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_precisions_and_zones_combine() {
        const TEN_UTC_MS: i64 = 1_357_034_400_000;
        let precisions = [("", 0), (":07", 7_000), (":07.5", 7_500), (":07.123999999", 7_123)];
        let zones = [("", 0), ("Z", 0), ("z", 0), ("+23:59", 1_439), ("-00:30", -30)];
        for separator in ['T', 't', ' '] {
            for (seconds, ms) in precisions {
                for (zone, minutes) in zones {
                    let text = format!("2013-01-01{separator}10:00{seconds}{zone}");
                    assert_eq!(parse(&text), Some(TEN_UTC_MS + ms - minutes * 60_000), "{text}");
                }
            }
        }
        assert_eq!(parse("0001-01-01"), Some(-62_135_596_800_000));
        assert_eq!(parse("9999-12-31T23:59:59.999"), Some(253_402_300_799_999));
        assert_eq!(parse(&rfc3339(-1)), Some(-1));
    }

    #[test]
    fn invalid_and_unrepresentable_times_are_rejected() {
        for text in [
            "1900-02-29",
            "2013-01-01T10",
            "2013-01-01T10:00.5",
            "2013-01-01T10:0é",
            "+999999999-01-01",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
