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
        // A handler would undo `nohup`.
        hangup = hangup, if !highwater_platform::process::is_hangup_ignored() => hangup,
    }
}

/// Completes on Ctrl-C.
#[cfg(not(unix))]
pub(crate) async fn interrupted() -> std::io::Result<()> {
    tokio::signal::ctrl_c().await
}
