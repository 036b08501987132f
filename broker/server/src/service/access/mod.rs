//! Users, their credentials, and ACL rules.

mod acl_queries;
pub(super) mod permissions;
pub(super) mod users;
