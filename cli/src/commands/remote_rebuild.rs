//! `remote rebuild-manifest`: replaces a lost manifest with one that lists its partition's objects.

use highwater_remote::rebuild::{RebuildError, Rebuilt, Request};
use serde::Serialize;

use super::Session;
use crate::args::RebuildManifest;
use crate::backup::remote::Remote;
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, count, human_bytes, notice};

#[derive(Debug, Serialize)]
struct RebuiltView<'a> {
    key: &'a str,
    start_offset: u64,
    end_offset: u64,
    objects: usize,
    bytes: u64,
    corrupt_objects: &'a [String],
    stored: bool,
}

pub(super) async fn run(session: &Session, arguments: RebuildManifest) -> Result<(), Failure> {
    let RebuildManifest { key, url, start_offset, dry_run, store } = arguments;
    let url = match url {
        Some(url) => url,
        None => {
            cluster_url(session).await.map_err(|it| it.and_hint("or name the store with --url"))?
        }
    };
    let remote = Remote::open(&url, store)?;
    let key = key.strip_prefix(url.trim_end_matches('/')).unwrap_or(&key).trim_start_matches('/');
    let rebuilt =
        remote.rebuild_manifest(&Request { key, start_offset, now_ms: env::wall_ms() }).await;
    let Rebuilt { key, manifest, corrupt } = rebuilt.map_err(explain)?;
    corrupt.iter().for_each(|key| notice(&format!("warning: {key} is corrupt, and is left out")));
    if !dry_run {
        let bytes = manifest.encode().map_err(|error| Failure::error(error.to_string()))?;
        let stored = remote.put(&key, bytes).await;
        stored
            .map_err(|error| Failure::error(error.to_string()).context("storing the manifest"))?;
    }
    let view = RebuiltView {
        key: &key,
        start_offset: manifest.log_start_offset,
        end_offset: manifest.end_offset().unwrap_or(0),
        objects: manifest.objects.len(),
        bytes: manifest.bytes(),
        corrupt_objects: &corrupt,
        stored: !dry_run,
    };
    output::show(session.format(), &view, |view| {
        let verb = if view.stored { "rebuilt" } else { "would rebuild" };
        let (objects, size) = (count(view.objects, "object"), human_bytes(view.bytes));
        let (first, last) = (view.start_offset, view.end_offset.saturating_sub(1));
        format!("{verb} {key}: offsets {first} to {last} in {objects} ({size})\n")
    })
}

async fn cluster_url(session: &Session) -> Result<String, Failure> {
    let status = session.connect().await?.admin().remote_status(None).await?;
    status.url.ok_or_else(|| Failure::usage("the cluster has no remote.url"))
}

fn explain(error: RebuildError) -> Failure {
    let message = format!("nothing was changed: {error}");
    match error {
        RebuildError::Conflict { .. } => Failure::error(message)
            .hint("the second is of the newest history; if a recovery has abandoned the first, move it out of the directory and try again"),
        RebuildError::Gap(offsets) => Failure::error(message)
            .hint(format!("--start-offset {} gives up all earlier events", offsets.end)),
        RebuildError::Empty(_) => Failure::new(Exit::NotFound, message).hint(
            "give the key from the error, or CLUSTER-ID/TOPIC-ID/PARTITION from 'remote list'",
        ),
        RebuildError::Store(_) | RebuildError::Intact(_) => Failure::error(message),
    }
}
