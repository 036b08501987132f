//! Classifies the value of a `content-type` header.

/// Returns the media type without its parameters, such as `text/plain` for
/// `text/plain; charset=utf-8`. Compare it ignoring ASCII case.
pub fn essence(content_type: &str) -> &str {
    content_type.split(';').next().unwrap_or_default().trim()
}

/// Returns whether the content is one JSON value: the type is `*/json` or `*/*+json` (CloudEvents
/// JSON format 1.0.2, section 3.1.1).
pub fn is_json(content_type: &str) -> bool {
    let subtype = essence(content_type).split_once('/').map(|(_, subtype)| subtype);
    let suffix = subtype.and_then(|subtype| subtype.rsplit('+').next());
    suffix.is_some_and(|suffix| suffix.eq_ignore_ascii_case("json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_json_subtype_and_suffix_are_json() {
        for json in ["application/json", "Text/JSON ; charset=utf-8", "application/vnd.a+b+Json"] {
            assert!(is_json(json), "{json}");
        }
        for other in [
            "",
            "json",
            "json/plain",
            "application/x-ndjson",
            "application/json-seq",
            "application/json+zip",
            "text/plain; like=application/json",
        ] {
            assert!(!is_json(other), "{other}");
        }
    }
}
