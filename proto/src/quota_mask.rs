//! Partial changes of a quota through `AccessService/SetQuota`.

/// Request metadata with the names of the fields of `Quota` to set, separated by commas. The other
/// limits stay as they are. Brokers that predate it replace the whole quota, so a client that
/// supports them fills in every field.
pub const HEADER: &str = "highwater-quota-mask";
