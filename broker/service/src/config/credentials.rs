//! Checks that the TLS and OIDC settings are consistent, without opening any files.

use super::{Config, ConfigError, InternalTlsMode, InternalTlsSection, OidcSection, TlsSection};

impl Config {
    pub(super) fn validate_tls(&self) -> Result<(), ConfigError> {
        let conflict = |key: &str, why: &str| {
            Err(ConfigError::Conflict { key: key.to_owned(), why: why.to_owned() })
        };
        let InternalTlsSection { cert_file, key_file, ca_file } = &self.internal_tls;
        let files = [
            ("internal_tls.cert_file", cert_file),
            ("internal_tls.key_file", key_file),
            ("internal_tls.ca_file", ca_file),
        ];
        if files.iter().any(|(_, file)| file.is_some())
            && let Some((missing, _)) = files.iter().find(|(_, file)| file.is_none())
        {
            return conflict(
                missing,
                "is missing: the three internal_tls files must be set together",
            );
        }
        if self.internal_tls_mode != InternalTlsMode::Require && cert_file.is_none() {
            return conflict(
                "internal_tls.mode",
                "needs a certificate: set internal_tls.cert_file, key_file and ca_file",
            );
        }
        if self.tls_stage().is_transitional() && self.auth.is_initially_on {
            return conflict(
                "internal_tls.mode",
                "must be 'require' with auth.initial = on; if the cluster exists already, remove auth.initial, which applies only to a new one",
            );
        }
        match &self.tls {
            TlsSection { cert_file: Some(_), key_file: None, .. } => {
                conflict("tls.key_file", "is missing: tls.cert_file requires its key")
            }
            TlsSection { cert_file: None, key_file: Some(_), .. } => {
                conflict("tls.cert_file", "is missing: tls.key_file requires its certificate")
            }
            TlsSection { cert_file: None, client_ca_file: Some(_), .. } => conflict(
                "tls.client_ca_file",
                "client certificates require TLS: set tls.cert_file and tls.key_file too",
            ),
            _ => Ok(()),
        }
    }

    pub(super) fn validate_oidc(&self) -> Result<(), ConfigError> {
        let conflict = |key: &str, why: &str| {
            Err(ConfigError::Conflict { key: key.to_owned(), why: why.to_owned() })
        };
        let OidcSection { issuer, audience, jwks_file, .. } = &self.auth.oidc;
        if self.oidc.token_file.is_some() && (issuer.is_none() || jwks_file.is_some()) {
            return conflict(
                "auth.oidc.token_file",
                "is only used to fetch keys: set auth.oidc.issuer and unset auth.oidc.jwks_file",
            );
        }
        if self.oidc.require_groups_claim && self.oidc.groups_claim.is_none() {
            return conflict(
                "auth.oidc.groups_claim",
                "is missing: auth.oidc.require_groups_claim has no effect without it",
            );
        }
        match (issuer, audience) {
            (Some(issuer), _) if !issuer.starts_with("https://") && jwks_file.is_none() => {
                conflict(
                    "auth.oidc.issuer",
                    "must be an https:// address, because keys are fetched from it; to read them from a file instead, set auth.oidc.jwks_file",
                )
            }
            (Some(_), None) => conflict(
                "auth.oidc.audience",
                "is missing: without it tokens for other services would be accepted",
            ),
            (None, Some(_)) => conflict(
                "auth.oidc.issuer",
                "is missing: auth.oidc.audience has no effect without it",
            ),
            (None, None) if self.oidc.groups_claim.is_some() => conflict(
                "auth.oidc.issuer",
                "is missing: auth.oidc.groups_claim has no effect without it",
            ),
            _ => Ok(()),
        }
    }
}
