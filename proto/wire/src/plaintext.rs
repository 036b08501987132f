//! Decides whether a client may send a key, password or token without TLS.

use std::net::IpAddr;

use crate::typed;

/// Set to `accepted` where the network encrypts the traffic.
const VARIABLE: &str = "HIGHWATER_PLAIN_SECRETS";

/// Fails unless a secret may travel to `address`, a host with an optional port, in plaintext.
pub fn check_secret(address: &str) -> Result<(), String> {
    let is_accepted = || std::env::var(VARIABLE).is_ok_and(|it| typed::value(&it) == "accepted");
    if is_this_machine(address) || is_accepted() {
        return Ok(());
    }
    Err(format!(
        "credentials are not sent to {address} without TLS: use https://, or set {VARIABLE}=accepted if the network encrypts the traffic"
    ))
}

fn is_this_machine(address: &str) -> bool {
    let host =
        address.rsplit_once(':').filter(|_| !address.ends_with(']')).map_or(address, |it| it.0);
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_counts_as_this_machine() {
        for address in
            ["localhost", "LocalHost:1", "127.8.0.1:7420", "[::1]", "[::ffff:127.0.0.1]:1"]
        {
            assert!(is_this_machine(address), "{address}");
        }
        for address in
            ["localhost.example.org:1", "127.0.0.1.example.org", "10.0.0.1:1", "[fd00::1]", ""]
        {
            assert!(!is_this_machine(address), "{address}");
        }
    }
}
