//! The `web.*` keys: the listener of the console and the HTTP API, and who may use it.

use super::{Config, addresses};

/// The web listener's name. Configured names cannot contain a colon, so it is unique.
pub const WEB_LISTENER: &str = "web:default";
/// The console's default address, reachable only from the local host.
pub(super) const WEB_ADDRESS: &str = "127.0.0.1:7424";
/// The entry of `web.origins` that allows every origin.
pub const ANY_ORIGIN: &str = "*";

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

/// The keys of `web.*` that [`WebSection`] does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WebOptions {
    /// The origins whose pages may call the HTTP API, as browsers send them, or `*` for all.
    pub origins: Vec<String>,
    /// Whether a listener that other machines can reach without authentication may make changes.
    pub allow_changes: bool,
}

impl Config {
    /// The listener in the form of [`Config::client_listeners`], if there is one.
    pub fn web_listener(&self) -> Option<(String, String, Option<String>, String)> {
        let bind = self.web.listen.clone()?;
        let advertise = self.web.advertise.clone();
        Some((WEB_LISTENER.to_owned(), bind, advertise, "web.listen".to_owned()))
    }

    /// Returns the accepted host names, apart from loopback.
    pub fn web_hosts(&self) -> Vec<String> {
        let addresses = [&self.web.listen, &self.web.advertise].into_iter().flatten();
        let bound_hosts =
            addresses.filter_map(|address| Some(addresses::split_address(address).ok()?.0));
        bound_hosts
            .chain(self.web.hosts.iter().map(String::as_str))
            .map(str::to_lowercase)
            .collect()
    }

    /// Returns whether other machines can reach the console without a client certificate.
    pub fn is_web_exposed(&self) -> bool {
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
    let entries = text.split(',').map(|host| highwater_wire::typed::value(host).to_lowercase());
    let hosts: Vec<String> = entries.filter(|host| !host.is_empty()).collect();
    match hosts.iter().find(|host| !host.bytes().all(is_legal)) {
        Some(host) => Err(format!(
            "expected host names without a port or 'https://', for example console.example.org; '{host}' is not a host name"
        )),
        None => Ok(hosts),
    }
}

/// Parses `web.origins`: comma-separated origins, or `*`.
pub(super) fn parse_origins(text: &str) -> Result<Vec<String>, String> {
    let entries = text.split(',').map(highwater_wire::typed::value).filter(|it| !it.is_empty());
    let parse = |entry: &str| {
        serialized_origin(entry).ok_or_else(|| {
            "expected * or origins with a scheme and without a path, for example \
             https://shop.example.org or http://localhost:3000"
                .to_owned()
        })
    };
    entries.map(parse).collect()
}

/// Returns an origin as browsers send it: in lowercase and without a default port (RFC 6454).
fn serialized_origin(text: &str) -> Option<String> {
    if text == ANY_ORIGIN {
        return Some(text.to_owned());
    }
    let text = text.trim_suffix('/').to_ascii_lowercase();
    let (scheme, authority) = text.split_once("://")?;
    let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => (host, Some(port.parse::<u16>().ok()?)),
        None => (authority, None),
    };
    let is_name = |name: &str| {
        !name.is_empty()
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it))
    };
    let ipv6 = host.strip_circumfix('[', ']');
    let host = match ipv6 {
        Some(address) => format!("[{}]", address.parse::<std::net::Ipv6Addr>().ok()?),
        None => is_name(host).then(|| host.to_owned())?,
    };
    is_name(scheme).then(|| match (scheme, port) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => format!("{scheme}://{host}"),
        (_, Some(port)) => format!("{scheme}://{host}:{port}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_normalized_to_what_browsers_send() {
        let typed = "HTTPS://Shop.example.org:443/, http://localhost:3000,http://[0::1], *,";
        let expected = ["https://shop.example.org", "http://localhost:3000", "http://[::1]", "*"];
        assert_eq!(parse_origins(typed).unwrap(), expected);
        for invalid in [
            "null",
            "example.org",
            "https://",
            "https://*.example.org",
            "https://example.org/shop",
            "https://example.org:http",
            "https://user@example.org",
        ] {
            assert!(parse_origins(invalid).is_err(), "{invalid}");
        }
    }
}
