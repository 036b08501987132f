//! Sends `sd_notify` messages to systemd. Best effort: it never blocks or fails, and does nothing
//! without a socket.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

/// The variable that holds systemd's socket address.
const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// Reports that startup is complete. This does not wait for the cluster, which could block the
/// start of other nodes.
pub fn started() {
    notify("READY=1");
}

/// Reports that the shutdown delay has begun, and asks for `time_max` to exit if the unit's
/// `TimeoutStopSec` is shorter.
pub fn delaying_stop(time_max: Duration) {
    let status = "not ready, and serving until load balancers have noticed";
    notify(&format!("STOPPING=1\nEXTEND_TIMEOUT_USEC={}\nSTATUS={status}", time_max.as_micros()));
}

/// Reports that a graceful shutdown has begun.
pub fn stopping() {
    notify("STOPPING=1\nSTATUS=handing over leaderships");
}

/// Sets the text that `systemctl status` shows.
pub fn status(text: &str) {
    // Each line is a separate message, and the text may contain newlines from other sources.
    notify(&format!("STATUS={}", text.replace('\n', " ")));
}

fn notify(message: &str) {
    if let Some(socket) = std::env::var_os(SOCKET_VARIABLE)
        && let Err(error) = send(&socket, message)
    {
        tracing::debug!(%error, "cannot notify the service manager");
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = highwater_platform::platform().socket_address(socket)?;
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(true)?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notification_reaches_the_socket() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let listener = UnixDatagram::bind(&path).unwrap();
        send(path.as_os_str(), "READY=1").unwrap();
        let mut buffer = [0; 64];
        let length = listener.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], b"READY=1");
        assert!(send(dir.path().join("nobody").as_os_str(), "READY=1").is_err());
    }
}
