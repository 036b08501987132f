//! Allocates ports that stay free while a test restarts a server.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::atomic::{AtomicU16, Ordering};

/// Below the ephemeral range, so that no outgoing connection takes a stopped node's port, and below
/// the ports of `scripts/lib/common.sh`, whose brokers run beside the tests.
const PORTS: Range<u16> = 12_000..22_000;

/// Returns a loopback address with an unused port that no other caller in this process gets.
///
/// The port is outside the ephemeral range, so a service or broker can bind it again after a
/// restart.
pub fn free_address() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let count = PORTS.end - PORTS.start;
    // Concurrent test processes start at different ports.
    let begin = std::process::id().wrapping_mul(97) % u32::from(count);
    loop {
        let step = NEXT.fetch_add(1, Ordering::Relaxed);
        let index = (begin + u32::from(step)) % u32::from(count);
        let port = PORTS.start + u16::try_from(index).expect("the port range fits in u16");
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return format!("127.0.0.1:{port}");
        }
    }
}
