//! The `web.*` keys: the listener of the console and the HTTP API, and its accepted host names.

use super::{Config, addresses};

/// The web listener's name. Configured names cannot contain a colon, so it is unique.
pub(crate) const WEB_LISTENER: &str = "web:default";
/// The console's default address, reachable only from the local host.
pub(super) const WEB_ADDRESS: &str = "127.0.0.1:7424";

/// `web.*`: the console and the HTTP API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebSection {
    /// The bind address; `None` disables the listener. If the default port is in use, the broker
    /// runs without it.
    pub listen: Option<String>,
    /// The advertised address; `None` uses the bound address.
    pub advertise: Option<String>,
    /// Additional host names accepted in requests, without a port.
    pub hosts: Vec<String>,
}

impl Default for WebSection {
    fn default() -> Self {
        Self { listen: Some(WEB_ADDRESS.to_owned()), advertise: None, hosts: Vec::new() }
    }
}

impl Config {
    /// The listener in the form of [`Config::client_listeners`], if there is one.
    pub(crate) fn web_listener(&self) -> Option<(String, String, Option<String>, String)> {
        let bind = self.web.listen.clone()?;
        let advertise = self.web.advertise.clone();
        Some((WEB_LISTENER.to_owned(), bind, advertise, "web.listen".to_owned()))
    }

    /// Returns the accepted host names, apart from loopback.
    pub(crate) fn web_hosts(&self) -> Vec<String> {
        let addresses = [&self.web.listen, &self.web.advertise].into_iter().flatten();
        let bound_hosts =
            addresses.filter_map(|address| Some(addresses::split_address(address).ok()?.0));
        bound_hosts
            .chain(self.web.hosts.iter().map(String::as_str))
            .map(str::to_lowercase)
            .collect()
    }

    /// Returns whether other machines can reach the console without a client certificate.
    pub(crate) fn is_web_exposed(&self) -> bool {
        let is_local = |address: &String| {
            addresses::split_address(address).is_ok_and(|(host, _)| addresses::is_loopback(host))
        };
        let requires_client_certificate =
            self.tls.cert_file.is_some() && self.tls.client_ca_file.is_some();
        !requires_client_certificate && !self.web.listen.iter().all(is_local)
    }
}

/// Parses `web.hosts`: comma-separated host names without a port.
pub(super) fn parse_hosts(text: &str) -> Result<Vec<String>, String> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let entries = text.split(',').map(|host| highwater_proto::typed::value(host).to_lowercase());
    let hosts: Vec<String> = entries.filter(|host| !host.is_empty()).collect();
    match hosts.iter().find(|host| !host.bytes().all(is_legal)) {
        Some(host) => Err(format!(
            "expected host names without a port or 'https://', for example console.example.org; '{host}' is not a host name"
        )),
        None => Ok(hosts),
    }
}
