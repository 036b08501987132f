//! Resolves the URI references of `$id` and `$ref` (RFC 3986). They are only ever used as names.

/// Splits a reference into the resource and the fragment, either of which may be empty.
pub(super) fn split_fragment(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

/// Resolves a reference without a fragment against a base, which may itself be relative or empty.
pub(super) fn resolve(base: &str, reference: &str) -> String {
    let (origin, path) = split_origin(reference);
    let base_origin = split_origin(base).0;
    let joined = if origin.starts_with("//") {
        [scheme(base), reference].concat()
    } else if !origin.is_empty() {
        reference.to_owned()
    } else if path.starts_with('/') {
        [base_origin, path].concat()
    } else {
        [&directory(base), path].concat()
    };
    let (origin, path) = split_origin(&joined);
    let mut segments: Vec<&str> = Vec::new();
    for segment in path.split('/') {
        match (segment, segments.as_slice()) {
            (".", _) | ("..", [""]) => {}
            ("..", [.., last]) if *last != ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    [origin, &segments.join("/")].concat()
}

/// Returns what precedes a relative reference that is resolved against `base`.
pub(super) fn directory(base: &str) -> String {
    let (origin, path) = split_origin(base.split_once('?').map_or(base, |(start, _)| start));
    match path.rfind('/') {
        Some(slash) => [origin, &path[..=slash]].concat(),
        None if origin.contains("//") => [origin, "/"].concat(),
        None => origin.to_owned(),
    }
}

/// Returns the scheme with its colon, or nothing.
fn scheme(uri: &str) -> &str {
    match uri.find([':', '/', '?']) {
        Some(end) if uri[end..].starts_with(':') => &uri[..=end],
        _ => "",
    }
}

/// Splits a URI after its scheme and authority.
fn split_origin(uri: &str) -> (&str, &str) {
    let rest = &uri[scheme(uri).len()..];
    let path = match rest.strip_prefix("//") {
        Some(authority) => &authority[authority.find('/').unwrap_or(authority.len())..],
        None => rest,
    };
    uri.split_at(uri.len() - path.len())
}
