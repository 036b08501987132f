//! Logins, users and quotas.

pub(super) mod quotas;
pub(super) mod session;
pub(super) mod user;
pub(super) mod users;
