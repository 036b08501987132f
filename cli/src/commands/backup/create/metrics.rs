//! Writes the outcome of `backup create` in Prometheus' text format, for the shipped alerts.

use std::fs;
use std::path::Path;

use crate::env;
use crate::failure::Failure;

/// Replaces the file atomically. Its name, without the extension, labels the series.
pub(super) fn write(path: &Path, succeeded: bool) -> Result<(), Failure> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    let name = name.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let gauge = |metric: &str, help: &str, value: i64| {
        format!(
            "# HELP {metric} {help}\n# TYPE {metric} gauge\n{metric}{{backup=\"{name}\"}} {value}\n"
        )
    };
    let text = [
        gauge(
            "highwater_backup_succeeded",
            "Whether the last attempt succeeded.",
            succeeded.into(),
        ),
        gauge(
            "highwater_backup_finished_timestamp_seconds",
            "When the last attempt finished.",
            env::wall_ms() / 1_000,
        ),
    ];
    let temporary = path.with_extension("new");
    let written = fs::write(&temporary, text.concat()).and_then(|()| fs::rename(&temporary, path));
    written.map_err(|error| Failure::error(format!("cannot write {}: {error}", path.display())))
}
