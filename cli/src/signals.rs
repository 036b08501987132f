//! The signals that ask a command to stop.

/// Completes on Ctrl-C, SIGTERM or SIGHUP.
#[cfg(unix)]
pub(crate) async fn interrupted() -> std::io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    let hangup = async {
        signal(SignalKind::hangup())?.recv().await;
        Ok(())
    };
    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt,
        _ = terminate.recv() => Ok(()),
        hangup = hangup, if is_hangup_fatal() => hangup,
    }
}

/// Whether SIGHUP would end the process. `nohup` has it ignored, which a handler would undo. False
/// on systems other than Linux, where that cannot be read without unsafe code.
#[cfg(unix)]
fn is_hangup_fatal() -> bool {
    const SIGHUP_BIT: u128 = 1;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & SIGHUP_BIT == 0)
}

/// Completes on Ctrl-C.
#[cfg(not(unix))]
pub(crate) async fn interrupted() -> std::io::Result<()> {
    tokio::signal::ctrl_c().await
}
