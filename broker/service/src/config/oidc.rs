//! The settings of an identity provider.

use std::path::PathBuf;

/// `auth.oidc.*`: an identity provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcSection {
    /// The required `iss` claim; `None` disables tokens.
    pub issuer: Option<String>,
    /// The required audience.
    pub audience: Option<String>,
    /// The claim that holds a user's name.
    pub name_claim: String,
    /// A file with the provider's public keys, used instead of fetching them.
    pub jwks_file: Option<PathBuf>,
    /// The CAs that verify the provider's certificate; `None`: the system's.
    pub ca_file: Option<PathBuf>,
}

/// The keys of `auth.oidc.*` that [`OidcSection`] does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OidcOptions {
    /// The claim that must contain [`OidcSection::audience`].
    pub audience_claim: String,
    /// The claim that lists the user's groups, which rules name as `Group:NAME`. Dots select nested
    /// fields: `realm_access.roles`. Without it, such rules match no client.
    pub groups_claim: Option<String>,
    /// Whether a token without that claim is rejected, so that a client cannot evade a group's deny
    /// rule by requesting fewer scopes.
    pub require_groups_claim: bool,
    /// A file with the bearer token with which the broker fetches the provider's keys.
    pub token_file: Option<PathBuf>,
}
