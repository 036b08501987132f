//! The HTTP proxy of `HTTPS_PROXY` and `NO_PROXY`, and CONNECT tunnels through it.

use std::net::IpAddr;

use http::Uri;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::fetch::{USER_AGENT, strip_brackets};
use super::url::basic_credentials;

/// The maximum size of the status line and headers in the response to CONNECT.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// A proxy for outgoing HTTPS connections. Its URL may hold a password, so no message shows it.
pub(crate) struct Proxy {
    url: String,
    /// The comma-separated hosts that are reached directly.
    exceptions: String,
}

impl Proxy {
    /// The proxy that the environment names. As with curl, the lowercase variables take precedence.
    pub(crate) fn from_env() -> Option<Self> {
        let read = |names: [&str; 2]| {
            names.into_iter().filter_map(|it| std::env::var(it).ok()).find(|it| !it.is_empty())
        };
        let url = read(["https_proxy", "HTTPS_PROXY"])?;
        Some(Self { url, exceptions: read(["no_proxy", "NO_PROXY"]).unwrap_or_default() })
    }

    /// Whether connections to `host` go through the proxy.
    pub(super) fn applies_to(&self, host: &str, port: u16) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let exceptions = self.exceptions.to_ascii_lowercase();
        !exceptions.split([',', ' ']).any(|exception| matches(exception, &host, port))
    }

    /// Opens a tunnel to `target`, which is `HOST:PORT` (RFC 9110, 9.3.6).
    pub(super) async fn connect(&self, target: &str) -> Result<TcpStream, String> {
        let (address, authorization) =
            self.parse().ok_or("HTTPS_PROXY must be http://[USER:PASSWORD@]HOST[:PORT]")?;
        let (host, port) = (address.host().unwrap_or_default(), address.port_u16().unwrap_or(80));
        let failed = |why: &dyn std::fmt::Display| format!("proxy {host}:{port}: {why}");
        let request = format!(
            "CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: {USER_AGENT}\r\n\
             {authorization}\r\n"
        );
        let exchange = async {
            let mut stream = TcpStream::connect((strip_brackets(host), port)).await?;
            stream.write_all(request.as_bytes()).await?;
            // Read byte by byte, because the bytes after the headers belong to the tunnel.
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") && head.len() < HEAD_BYTES_MAX {
                head.push(stream.read_u8().await?);
            }
            std::io::Result::Ok((stream, head))
        };
        let (stream, head) = exchange.await.map_err(|error| failed(&error))?;
        match status_of(&head) {
            Some(200..300) => Ok(stream),
            Some(status) => Err(failed(&format_args!("CONNECT failed with status {status}"))),
            None => Err(failed(&"the response to CONNECT is not HTTP")),
        }
    }

    /// The proxy's address, and the `Proxy-Authorization` line if the URL has credentials.
    fn parse(&self) -> Option<(Uri, String)> {
        let url = self.url.trim();
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        if !scheme.eq_ignore_ascii_case("http") {
            return None;
        }
        let (authorization, address) = match rest.rsplit_once('@') {
            Some((credentials, address)) => {
                (format!("Proxy-Authorization: {}\r\n", basic_credentials(credentials)), address)
            }
            None => (String::new(), rest),
        };
        Some((format!("http://{address}").parse().ok()?, authorization))
    }
}

fn status_of(head: &[u8]) -> Option<u16> {
    let rest = head.strip_circumfix(b"HTTP/1.", b"\r\n\r\n")?;
    str::from_utf8(rest.get(2..5)?).ok()?.parse().ok()
}

/// Whether an entry of `NO_PROXY` covers a host: `*`, a network, or an address or a domain with its
/// subdomains, each with an optional port.
fn matches(exception: &str, host: &str, port: u16) -> bool {
    let address = host.parse::<IpAddr>().ok();
    if let Some((network, bits)) = exception.split_once('/') {
        return match (address, network.parse(), bits.parse()) {
            (Some(address), Ok(network), Ok(bits)) => is_in_network(address, network, bits),
            _ => false,
        };
    }
    let is_address = exception.parse::<IpAddr>().is_ok();
    let name = exception.strip_suffix(&format!(":{port}")).filter(|_| !is_address);
    let name = strip_brackets(name.unwrap_or(exception));
    if name == "*" {
        return true;
    }
    if address.is_some() {
        return name.parse().ok() == address;
    }
    let domain = name.trim_start_matches('*').trim_matches('.');
    let subdomain = host.strip_suffix(domain).filter(|_| !domain.is_empty());
    subdomain.is_some_and(|it| it.is_empty() || it.ends_with('.'))
}

fn is_in_network(address: IpAddr, network: IpAddr, bits: u32) -> bool {
    let common_bits = match (address, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return false,
    };
    common_bits >= bits
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_STANDARD;
    use tokio::net::TcpListener;

    use super::*;

    fn proxy(url: &str, exceptions: &str) -> Proxy {
        Proxy { url: url.to_owned(), exceptions: exceptions.to_owned() }
    }

    #[test]
    fn no_proxy_accepts_domains_addresses_networks_and_ports() {
        for (exceptions, host, is_direct) in [
            ("", "id.example", false),
            ("*", "10.0.0.1", true),
            ("other, ID.example", "id.Example.", true),
            (".svc,.cluster.local", "kubernetes.default.svc", true),
            ("*.example", "id.example", true),
            ("example", "badexample", false),
            ("id.example:443", "id.example", true),
            ("id.example:8443", "id.example", false),
            ("10.96.0.0/12", "10.100.0.1", true),
            ("10.96.0.0/12", "10.112.0.1", false),
            ("0.1", "10.0.0.1", false),
            ("fd00::/8", "fd12::1", true),
            ("[::1]:443", "::1", true),
            ("fd00::1:443", "fd00::1", false),
        ] {
            let applies = proxy("proxy:3128", exceptions).applies_to(host, 443);
            assert_eq!(applies, !is_direct, "{host} with NO_PROXY={exceptions}");
        }
    }

    #[tokio::test]
    async fn credentials_are_sent_to_the_proxy_and_omitted_from_errors() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap().into());
            }
            stream.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await.unwrap();
            head
        };
        let with_password = proxy(&format!("http://ada:s%40cret@{address}/"), "");
        let (head, tunnel) = tokio::join!(serve, with_password.connect("id.example:443"));
        assert!(head.starts_with("CONNECT id.example:443 HTTP/1.1\r\n"), "{head}");
        let pair = BASE64_STANDARD.encode("ada:s@cret");
        assert!(head.contains(&format!("Proxy-Authorization: Basic {pair}\r\n")), "{head}");
        assert_eq!(tunnel.unwrap_err(), format!("proxy {address}: CONNECT failed with status 407"));

        let socks = proxy(&format!("socks5://ada:secret@{address}"), "");
        let error = socks.connect("id.example:443").await.unwrap_err();
        assert!(error.contains("HTTPS_PROXY") && !error.contains("secret"), "{error}");
    }
}
