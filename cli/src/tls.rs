//! TLS for the connections that the CLI opens without the client crate.

use std::fs::File;
use std::path::Path;

use highwater_client::{bounded, pem};
use highwater_transport::http1;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::failure::Failure;

/// Returns the settings that trust the CAs in a file, or else the system's. `flag` sets the file.
pub(crate) fn config(ca_file: Option<&Path>, flag: &str) -> Result<ClientConfig, Failure> {
    let mut roots = RootCertStore::empty();
    match ca_file {
        Some(path) => {
            let invalid = |why: String| Failure::usage(format!("{}: {why}", path.display()));
            let content = File::open(path).and_then(bounded::read_config);
            let content = content.map_err(|error| invalid(error.to_string()))?;
            for block in pem::certificates(&content).map_err(invalid)? {
                roots.add(block.der.into()).map_err(|error| invalid(error.to_string()))?;
            }
        }
        None => _ = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs),
    }
    if roots.is_empty() {
        return Err(Failure::error("this machine has no system CA certificates")
            .hint(format!("pass the server's CA with {flag}")));
    }
    Ok(http1::tls_config(roots))
}
