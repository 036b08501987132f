//! Checks the syntax and reachability of configured addresses, without opening sockets.

use std::net::IpAddr;

/// Splits `HOST:PORT` or `[IPv6]:PORT`. The error completes a sentence that starts with the
/// address.
pub fn split_address(address: &str) -> Result<(&str, u16), String> {
    let form = "is not HOST:PORT, for example 127.0.0.1:7420 or [::1]:7420";
    let (host, port) = address.rsplit_once(':').ok_or(form)?;
    let port = port.parse().map_err(|_| format!("{form} (the port is a number up to 65535)"))?;
    let bare = host.strip_circumfix('[', ']');
    match bare {
        Some(inner) if inner.parse::<std::net::Ipv6Addr>().is_ok() => Ok((inner, port)),
        Some(_) => Err(format!("{form} (no IPv6 address between the brackets)")),
        None if host.is_empty() || host.contains([':', '/', '[', ']', ' ']) => Err(form.to_owned()),
        None => Ok((host, port)),
    }
}

/// Checks that clients and other nodes could connect to this address as written.
pub(super) fn check_reachable(address: &str) -> Result<(), String> {
    let (host, port) = split_address(address)?;
    if is_unspecified(host) {
        return Err(
            "is not an address that others can connect to: specify a host name or IP address"
                .to_owned(),
        );
    }
    if port == 0 {
        return Err("needs the port that others connect to, not 0".to_owned());
    }
    Ok(())
}

pub(super) fn is_unspecified(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
