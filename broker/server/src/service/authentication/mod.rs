//! Authentication by password, API key, token, certificate or console session.

mod admin_socket;
pub(super) mod credentials;
pub(super) mod passwords;
pub(super) mod provider;
pub(super) mod sessions;
