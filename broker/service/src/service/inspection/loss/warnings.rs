//! Warns of what a change destroys, in the calls that cannot ask for confirmation.

use highwater_wire::deletion::DESTRUCTIVE_QUEUE_KEYS;
use highwater_wire::v1::loss_service_preview_request::Change;
use highwater_wire::v1::{self, position::At};

use crate::access::{Principal, Resource};
use crate::cluster::QueueSettings;
use crate::service::CallError;
use crate::service::inspection::InspectionService;

impl InspectionService {
    /// Previews `change`, and then awaits `make`, which makes it. Returns the result with a warning
    /// for each loss, and logs those.
    pub async fn with_warnings<T>(
        &self,
        principal: &Principal,
        change: Change,
        make: impl Future<Output = Result<T, CallError>>,
    ) -> Result<(T, Vec<String>), CallError> {
        let warnings = Box::pin(self.warnings(principal, change)).await?;
        let result = make.await?;
        for warning in &warnings {
            tracing::warn!(user = principal.name(), "{warning}");
        }
        Ok((result, warnings))
    }

    /// Describes each loss that `change` would cause, or that could not be ruled out.
    pub async fn warnings(
        &self,
        principal: &Principal,
        mut change: Change,
    ) -> Result<Vec<String>, CallError> {
        if let Change::UpdateQueue(request) = &mut change {
            self.omit_unchanged_filter(request);
        }
        if !can_destroy(&change) {
            return Ok(Vec::new());
        }
        let preview = match &change {
            // Its preview has other permissions and errors than the reset, which reports its own.
            Change::ResetOffsets(reset) => {
                let (group, topic) = (Resource::Group(&reset.group), Resource::Topic(&reset.topic));
                let unknown = format!("{group} skips an unknown number of events of {topic}");
                if !(self.authorizer.may_see(principal, group)
                    && self.authorizer.may_see(principal, topic))
                {
                    return Ok(vec![unknown]);
                }
                match self.offset_reset(principal, reset).await {
                    Ok(preview) => v1::PreviewLossResponse::from(preview),
                    Err(_) => return Ok(vec![unknown]),
                }
            }
            _ => self.preview_consumer_loss(principal, change).await?,
        };
        let deletion = (preview.events != Some(0)).then(|| format!("this {}", preview.summary));
        Ok(deletion.into_iter().chain(preview.losses.into_iter().map(|it| it.text)).collect())
    }

    /// Removes a filter that the queue already has, because setting it again loses nothing.
    fn omit_unchanged_filter(&self, request: &mut v1::QueueServiceUpdateRequest) {
        if let Ok(queue) = self.queue_service.queue(&request.name, 0)
            && let Ok(updated) = queue.updated(&request.set, &request.unset)
            && updated.settings.filter == queue.settings.filter
        {
            request.set.remove(QueueSettings::FILTER);
        }
    }
}

/// Returns the part of a queue's update that can destroy something. A new filter does so only if
/// the caller `discards_waiting` messages.
pub fn queue_change(update: &v1::QueueServiceUpdateRequest, discards_waiting: bool) -> Change {
    let mut destructive = update.clone();
    if !discards_waiting {
        destructive.set.remove(QueueSettings::FILTER);
    }
    Change::UpdateQueue(destructive)
}

/// Returns whether a change needs a preview.
fn can_destroy(change: &Change) -> bool {
    let is_forward =
        |to: Option<v1::Position>| !matches!(to.and_then(|it| it.at), None | Some(At::Start(_)));
    match change {
        Change::CreateQueue(request) => {
            !request.validate_only && request.settings.contains_key("retention")
        }
        Change::UpdateQueue(request) => {
            let mut keys = request.set.keys().chain(&request.unset);
            !request.validate_only && keys.any(|key| DESTRUCTIVE_QUEUE_KEYS.contains(&key.as_str()))
        }
        Change::SeekQueue(request) => is_forward(request.position),
        Change::ResetOffsets(request) => !request.dry_run && is_forward(request.to),
    }
}
