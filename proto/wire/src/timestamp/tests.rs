//! Tests the parser with what people type and what programs print.

use proptest::prelude::*;

use super::*;

/// 2013-01-01T10:00:00Z, a Tuesday.
const TEN_UTC_MS: i64 = 1_357_034_400_000;

#[test]
fn separators_precisions_and_zones_combine() {
    let precisions = [("", 0), (":07", 7_000), (":07,5", 7_500), (":07.12399999999", 7_123)];
    let zones = [("", 60), ("z", 0), (" UTC", 0), ("+23:59", 1_439), (" -0030", -30), ("+02", 120)];
    for separator in ['T', 't', ' '] {
        for (seconds, ms) in precisions {
            for (zone, minutes) in zones {
                let text = format!("2013-01-01{separator}10:00{seconds}{zone}");
                let expected = TEN_UTC_MS + ms - minutes * 60_000;
                assert_eq!(parse_in_zone(&text, 0, 60), Ok(expected), "{text}");
            }
        }
    }
}

#[test]
fn notations_of_people_and_programs_agree() {
    let texts = "2013-01-01 12:00:00 +0200 EET m=+0.000012
        2013-01-01 07:00:00 -0300 -03
        2013/01/01 10:00:00
        2013-01-01T11:00+01:00[Europe/Paris]
        2013-01-01T10:00Z[UTC]
        Tue Jan 01 2013 11:00:00 GMT+0100 (Central European Standard Time)
        Tue, 01 Jan 2013 10:00:00 GMT
        Tue Jan  1 10:00:00 UTC 2013
        Tue Jan  1 10:00:00 AM UTC 2013
        Tue 01 Jan 2013 01:00:00 PM +03
        Tue Jan 1 12:00:00 2013 +0200
        January 1, 2013, 10am
        20130101T100000Z
        2013-01-01T10+00:00
        2013-1-1 5:00 UTC -05:00
        2013-01-01 -10:00
        @1357034400
        1357034400.0004
        1357034400000
        1357034400000123
        1357034400000123456
        -15m
        -PT15M
        now-15m
        15 minutes ago";
    for text in texts.lines() {
        assert_eq!(parse(text, TEN_UTC_MS + 900_000), Ok(TEN_UTC_MS), "{text}");
    }
    for (text, expected) in [
        ("0", 0),
        ("now", 7),
        ("20130101", 1_356_998_400_000),
        ("1357034400.25", TEN_UTC_MS + 250),
        ("31536000000", PLAUSIBLE_MS.start),
        ("2013-01-01T09:59:60Z", TEN_UTC_MS - 1_000),
        ("9999-12-31T23:59:59.999", PLAUSIBLE_MS.end - 1),
    ] {
        assert_eq!(parse(text, 7), Ok(expected), "{text}");
    }
}

#[test]
fn errors_name_the_cause() {
    for (texts, cause) in [
        ("202701310930|20270131093000", "since 1970; write 2027-01-31T09:30:00Z"),
        ("01/02/2027|1/2/27, 9:30 AM|31.01.2027|01-02-03", "order of day and month"),
        ("2027-01-31 09:30 CST|2027-01-31T09:30[Europe/Paris]", "several offsets"),
        ("2027-01-31T09:30+24:00|2027-01-31 09:30 15", "write the zone"),
        ("1900-02-29|2027-13-01|Mon, 01 Jan 2013", "no such date"),
        ("2027-01-31 25:00|2027-01-31T10:00.5|2027-01-31 13:00 AM", "no such time"),
        ("09:30", "no date"),
        ("Tue Jan 1 10:00", "no year"),
        ("15m|+1h", "is a duration"),
        ("-1M", "minutes or months"),
        ("-15", "needs a unit"),
        ("1|86400000", "in 1970"),
        ("99999999999999999", "year 9999"),
        ("|yesterday|2027-01|20271331|2013-01-0é|+999999999-01-01", EXAMPLES),
    ] {
        for text in texts.split('|') {
            let error = parse(text, 0).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}

#[test]
fn rfc3339_requires_seconds_and_a_zone() {
    assert!(is_rfc3339("2027-01-31t09:30:00.123456789012-02:00"));
    for time in ["T09:30Z", "T09:30:00", " 09:30:00Z", "T09:30:00+0200", "T24:00:00Z", ""] {
        assert!(!is_rfc3339(&format!("2027-01-31{time}")), "{time}");
    }
}

proptest! {
    #[test]
    fn formatted_times_parse_back(ms in -62_135_596_800_000..PLAUSIBLE_MS.end) {
        prop_assert!(is_rfc3339(&rfc3339(ms)));
        prop_assert_eq!(parse(&rfc3339(ms), 0), Ok(ms));
    }

    #[test]
    fn only_relative_times_depend_on_the_clock(
        text in r"(2027-01-31|Tue Jan 1|09:30|PM| ago|[0-9]{1,9}|[-+@:., TZPdmé\[]){0,6}",
    ) {
        if let Ok(time_ms) = parse(&text, 0) {
            prop_assert_eq!(parse(&text, 1), Ok(time_ms + i64::from(is_relative(&text))));
        }
    }
}
