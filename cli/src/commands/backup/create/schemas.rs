//! Saves the schema registry.

use highwater_client::Client;

use crate::backup::manifest::SavedSchemas;
use crate::backup::repository::Repository;
use crate::backup::schemas;
use crate::backup::staging::Staging;
use crate::commands::backup::warn;
use crate::commands::schema::read;
use crate::failure::Failure;

/// Saves the whole registry, unless it is unused. This follows reading the records, so that the run
/// has the schema of each. An unchanged registry reuses the files of the previous run.
pub(super) async fn save(
    client: &Client,
    repository: &Repository,
    staging: &Staging,
) -> Result<Option<SavedSchemas>, Failure> {
    let snapshot = read::registry(&client.schemas()).await?;
    if snapshot.is_empty() && snapshot.highest_id() == 0 {
        return Ok(None);
    }
    let newest = repository.runs().next_back();
    if let Some(number) = newest
        && let Some(previous) = repository.load(number).await?.ok().and_then(|run| run.schemas)
    {
        match schemas::read(&repository.files, &previous).await? {
            Ok(saved) if saved == snapshot => return Ok(Some(previous)),
            Ok(_) => {}
            Err(damage) => warn(format!("{damage}; the schemas are copied again")),
        }
    }
    schemas::write(staging, &snapshot).await.map(Some)
}
