//! `cluster finalize`.

use serde::Serialize;

use super::Session;
use crate::failure::Failure;
use crate::output;

#[derive(Debug, Serialize)]
struct FinalizeView {
    previous_feature_level: u32,
    feature_level: u32,
    dry_run: bool,
}

pub(crate) async fn run(session: &Session, dry_run: bool) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let context = "finalizing the upgrade";
    let planned = session.with_timeout(context, admin.validate_finalize_upgrade()).await?;
    let (from, mut to) = (planned.from, planned.to);
    if from != to && !dry_run {
        let loss =
            format!("raises the feature level from {from} to {to}, which rules out a downgrade");
        session.confirm(&loss)?;
        to = session.with_timeout(context, admin.finalize_upgrade()).await?.to;
    }
    let view = FinalizeView { previous_feature_level: from, feature_level: to, dry_run };
    output::show(session.format(), &view, |_| match dry_run {
        _ if from == to => format!("the cluster is already at feature level {to}\n"),
        true => format!("would raise the feature level from {from} to {to}\n"),
        false => format!("raised the feature level from {from} to {to}\n"),
    })
}
