//! Sends `sd_notify` messages to systemd. Best effort: it never blocks or fails, and does nothing
//! without a socket.

use std::ffi::OsStr;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The variable that holds systemd's socket address.
const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// Reports that startup is complete. This does not wait for the cluster, which could block the
/// start of other nodes.
pub fn started() {
    notify("READY=1");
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
    let address = match socket.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(true)?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notification_reaches_path_and_abstract_sockets() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let name = format!("highwater-test-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name).unwrap();
        let listeners = [
            (UnixDatagram::bind(&path).unwrap(), path.into_os_string()),
            (UnixDatagram::bind_addr(&abstract_name).unwrap(), format!("@{name}").into()),
        ];
        for (listener, socket) in listeners {
            send(&socket, "READY=1").unwrap();
            let mut buffer = [0; 64];
            let length = listener.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], b"READY=1");
        }
        assert!(send(dir.path().join("nobody").as_os_str(), "READY=1").is_err());
    }
}
