//! The request metadata of `GroupService`.

/// With the value `true`, a member of `Join` asks to find deleted events itself. Its assignments
/// then have the committed offsets unchanged.
pub const REPORTS_GAPS_KEY: &str = "highwater-reports-gaps";
