//! Validates a [`StoreConfig`] and builds its client.

use std::fs::File;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::bounded;
use http::Uri;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::{BackoffConfig, RetryConfig};
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};

use super::clock_skew::ClockSkew;
use super::transport::Connector;
use crate::config::is_name;
use crate::{Credentials, ErrorKind, StoreConfig, StoreError};

/// Enough to hide a dropped connection or brief throttling. Callers handle longer outages.
const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(1),
        base: 3.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_secs(4),
};

/// The variables through which EKS and ECS provide a role.
const ROLE_VARIABLES: [(&str, Key); 7] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", Key::StsEndpoint),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
];

const CA_FILE_MIB_MAX: u32 = 4;

/// Returns a client, and one with the same credentials that adds a checksum header to each write.
pub(super) fn clients(
    config: &StoreConfig,
    bucket: &str,
) -> Result<(AmazonS3, AmazonS3), StoreError> {
    let address = bucket_address(config, bucket)?;
    let is_https = address.starts_with("https:");
    let mut roots = RootCertStore::empty();
    if let Some(path) = &config.ca_file {
        add_ca_file(&mut roots, path).map_err(|why| {
            StoreError::config(format!("cannot use the CA file {}: {why}", path.display()))
        })?;
    } else if is_https || config.credentials == Credentials::Machine {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    if is_https && roots.is_empty() {
        return Err(StoreError::config(
            "this machine has no system CA certificates; install ca-certificates or set a CA file",
        ));
    }
    let skew = Arc::new(ClockSkew::new(&config.region));
    let builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&config.region)
        // In this mode, the endpoint is used as it is, wherever it has the bucket.
        .with_virtual_hosted_style_request(true)
        .with_endpoint(address)
        .with_allow_http(!is_https)
        .with_disable_bulk_delete(true)
        .with_retry(RETRY)
        .with_http_connector(Connector::new(roots, Arc::clone(&skew)));
    let builder = with_credentials(builder, &config.credentials)?;
    let build = |builder: AmazonS3Builder| {
        builder.build().map_err(|error| StoreError::config(error.to_string()))
    };
    let client = build(builder.clone())?;
    skew.set_credentials(client.credentials());
    // The signature needs the same hash, so this checksum costs the client nothing.
    let builder = builder.with_checksum_algorithm(Checksum::SHA256);
    let checksum_client = build(builder.with_credentials(Arc::clone(client.credentials())))?;
    Ok((client, checksum_client))
}

/// Sets the credentials. A builder without keys would query the instance metadata service, so only
/// [`Credentials::Machine`] leaves them unset.
fn with_credentials(
    mut builder: AmazonS3Builder,
    credentials: &Credentials,
) -> Result<AmazonS3Builder, StoreError> {
    let Credentials::Keys { access_key_id, secret_access_key, session_token } = credentials else {
        for (variable, key) in ROLE_VARIABLES {
            if let Ok(value) = std::env::var(variable) {
                builder = builder.with_config(key, value);
            }
        }
        return Ok(builder);
    };
    for (name, key, value) in [
        ("access key ID", Key::AccessKeyId, Some(access_key_id)),
        ("secret access key", Key::SecretAccessKey, Some(secret_access_key)),
        ("session token", Key::Token, session_token.as_ref()),
    ] {
        let Some(value) = value else { continue };
        let invalid = |why| StoreError::new(ErrorKind::Credentials, format!("the {name} {why}"));
        if value.is_empty() {
            return Err(invalid("is missing; set both keys, or choose `machine` credentials"));
        }
        if !value.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
            return Err(invalid("contains a line break or another invalid character"));
        }
        builder = builder.with_config(key, value);
    }
    Ok(builder)
}

/// Returns the URL of the bucket's root. Its host is in the form that is signed: lower case, and
/// without a default port.
pub(super) fn bucket_address(config: &StoreConfig, bucket: &str) -> Result<String, StoreError> {
    let region = &config.region;
    if !is_name(region, "-_") {
        return Err(StoreError::config(format!(
            "{region:?} is not a valid region, such as us-east-1"
        )));
    }
    let amazon = format!("https://s3.{region}.amazonaws.com");
    let endpoint = config.endpoint.as_ref().unwrap_or(&amazon).to_ascii_lowercase();
    // The endpoint is not repeated, because a mistaken one can contain a password.
    let invalid =
        || StoreError::config("the endpoint must be https://HOST[:PORT] or http://HOST[:PORT]");
    let uri: Uri = endpoint.parse().map_err(|_| invalid())?;
    let (scheme, host) = uri.scheme_str().zip(uri.host()).ok_or_else(invalid)?;
    let port = uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    let name = host.trim_matches(['[', ']']);
    if !matches!(scheme, "http" | "https")
        || ServerName::try_from(name).is_err()
        || endpoint.trim_end_matches('/') != format!("{scheme}://{host}{port}")
    {
        return Err(invalid());
    }
    let port = match (scheme, port.as_str()) {
        ("http", ":80") | ("https", ":443") => "",
        (_, port) => port,
    };
    // A wildcard certificate covers only one label.
    let is_label = is_name(bucket, "-") && !bucket.contains(|c: char| c.is_ascii_uppercase());
    if config.path_style.unwrap_or(config.endpoint.is_some() || !is_label) {
        return Ok(format!("{scheme}://{host}{port}/{bucket}"));
    }
    if name.parse::<IpAddr>().is_ok() {
        return Err(StoreError::config(
            "an endpoint with an IP address requires path-style requests",
        ));
    }
    Ok(format!("{scheme}://{bucket}.{host}{port}"))
}

fn add_ca_file(roots: &mut RootCertStore, path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let pem = bounded::read(File::open(path)?, CA_FILE_MIB_MAX)?;
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        roots.add(certificate.map_err(|_| "it is not a valid PEM file")?)?;
    }
    if roots.is_empty() { Err("it contains no certificate".into()) } else { Ok(()) }
}
