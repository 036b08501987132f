//! The admin socket that a client was configured with.
//!
//! The client uses the configured path to reach every node. A path that a broker advertises may not
//! be valid for the client, which can run in another directory or access the socket through a
//! mount.

use std::path::PathBuf;
use std::sync::OnceLock;

use highwater_transport::socket_path::SocketPath;

use crate::config::{ClientConfig, SOCKET_PREFIX};
use crate::error::Refusal;

/// The socket's configured path, and the path to connect to, which is resolved on first use.
#[derive(Debug)]
pub(super) struct AdminSocket {
    configured: PathBuf,
    resolved: OnceLock<SocketPath>,
}

impl AdminSocket {
    /// Returns the configured socket, or `None` if the client connects over the network.
    pub(super) fn from_config(config: &ClientConfig) -> Option<Self> {
        let path = config.bootstrap.first()?.strip_prefix(SOCKET_PREFIX)?;
        Some(Self { configured: path.into(), resolved: OnceLock::new() })
    }

    /// Returns the address to connect to.
    pub(super) fn address(&self) -> Result<String, Refusal> {
        let resolved = match self.resolved.get() {
            Some(resolved) => resolved,
            None => {
                let resolved = SocketPath::new(&self.configured).map_err(|error| {
                    let path = self.configured.display();
                    Refusal::connection(format!("cannot open {path}: {error}")).into_not_written()
                })?;
                self.resolved.get_or_init(|| resolved)
            }
        };
        Ok(format!("{SOCKET_PREFIX}{}", resolved.as_path().display()))
    }
}
