//! Saves the schema registry.

use std::path::Path;

use highwater_client::Client;

use crate::backup::directory::BackupDir;
use crate::backup::manifest::SavedSchemas;
use crate::backup::schemas;
use crate::backup::staging::Staging;
use crate::commands::Session;
use crate::commands::backup::warn;
use crate::commands::schema::read;
use crate::failure::Failure;

/// Saves the whole registry, unless it is unused. This follows reading the records, so that the run
/// has the schema of each. An unchanged registry reuses the files of the previous run.
pub(super) async fn save(
    session: &Session,
    client: &Client,
    (backup_dir, path): (&BackupDir, &Path),
    staging: &Staging,
) -> Result<Option<SavedSchemas>, Failure> {
    let snapshot = read::all_if_supported(session, &client.admin(), &client.schemas()).await?;
    if snapshot.is_empty() && snapshot.highest_id() == 0 {
        return Ok(None);
    }
    let previous = backup_dir.runs().next_back().and_then(|it| backup_dir.load(it).ok()?.schemas);
    if let Some(previous) = previous {
        match schemas::read(path, &previous) {
            Ok(saved) if saved == snapshot => return Ok(Some(previous)),
            Ok(_) => {}
            Err(damage) => warn(format!("{damage}; the schemas are copied again")),
        }
    }
    schemas::write(staging, &snapshot).await.map(Some)
}
