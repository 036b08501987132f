//! The field mask for partial quota updates through `AccessService/SetQuota`.

/// The request metadata key for a comma-separated list of the `Quota` fields to set. The other
/// limits are unchanged. Older brokers ignore the mask and replace the whole quota, so a client
/// that must work with them fills in every field.
pub const HEADER: &str = "highwater-quota-mask";
