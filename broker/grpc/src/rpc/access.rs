//! AccessService and ClientQuotaService of one listener. Authorization and validation are in
//! [`crate::service`].

use highwater_wire::internal::AlterQuota;
use highwater_wire::{quota_mask, v1};
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;
use crate::error::BrokerError;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, _: v1::GetAuthRequest| {
        let state = call.service.authorizer().auth_state().into();
        Ok(v1::GetAuthResponse { state, principal: call.caller.to_string() })
    });
    calls.simple(context, async |call, request: v1::SetAuthRequest| {
        call.service.access().set_auth(&call.caller, request.state()).await?;
        Ok(v1::SetAuthResponse {})
    });
    calls.simple(context, async |call, request: v1::PutUserRequest| {
        call.service.access().put_user(&call.caller, request).await?;
        Ok(v1::PutUserResponse {})
    });
    calls.simple(context, async |call, request: v1::RemoveUserRequest| {
        call.service.access().remove_user(&call.caller, &request.name).await?;
        Ok(v1::RemoveUserResponse {})
    });
    calls.simple(context, async |call, _: v1::ListUsersRequest| {
        Ok(v1::ListUsersResponse { users: call.service.access().users(&call.caller)? })
    });
    calls.simple(context, async |call, request: v1::ChangeRightRequest| {
        let v1::ChangeRightRequest { user, right, is_withdrawn } = request;
        call.service
            .access()
            .change_right(&call.caller, &user, &right.unwrap_or_default(), is_withdrawn)
            .await?;
        Ok(v1::ChangeRightResponse {})
    });
    calls.simple(context, async |call, request: v1::CreateKeyRequest| {
        Ok(call
            .service
            .access()
            .create_key(&call.caller, &request.user, request.lifetime_ms)
            .await?)
    });
    calls.simple(context, async |call, request: v1::RevokeKeyRequest| {
        call.service.access().revoke_key(&call.caller, &request.user, &request.id).await?;
        Ok(v1::RevokeKeyResponse {})
    });
    calls.simple(context, async |call, request: v1::ExplainRequest| {
        Ok(call.service.access().explain(
            &call.caller,
            &request.user,
            &request.right.unwrap_or_default(),
        )?)
    });
    calls.public(context, set_quota);
    calls.simple(context, async |call, _: v1::ListQuotasRequest| {
        Ok(v1::ListQuotasResponse { quotas: call.service.quotas().list(&call.caller)?.by_user() })
    });
    calls.public(context, set_client_quota);
    calls.simple(context, async |call, _: v1::ListClientQuotasRequest| {
        Ok(v1::ListClientQuotasResponse {
            quotas: call.service.quotas().list(&call.caller)?.by_client_id(),
        })
    });
}

async fn set_quota(
    context: ListenerContext,
    request: Request<v1::SetQuotaRequest>,
) -> Result<Response<v1::SetQuotaResponse>, Status> {
    let (caller, mask) = (caller_of(&request)?, quota_mask(&request));
    let quota = request.into_inner().quota.unwrap_or_default();
    let set = async {
        context.service.quotas().alter(&caller, quota_change(quota, mask.as_deref())?, false).await
    };
    context.respond(set.await.map(|()| v1::SetQuotaResponse {}))
}

async fn set_client_quota(
    context: ListenerContext,
    request: Request<v1::SetClientQuotaRequest>,
) -> Result<Response<v1::SetClientQuotaResponse>, Status> {
    let (caller, mask) = (caller_of(&request)?, quota_mask(&request));
    let v1::ClientQuota { client_id, quota } = request.into_inner().quota.unwrap_or_default();
    let set = async {
        let change = quota_change(quota.unwrap_or_default(), mask.as_deref())?;
        let change = AlterQuota { client_id: Some(client_id), ..change };
        context.service.quotas().alter(&caller, change, false).await
    };
    context.respond(set.await.map(|()| v1::SetClientQuotaResponse {}))
}

fn quota_mask<T>(request: &Request<T>) -> Option<String> {
    let mask = request.metadata().get(quota_mask::HEADER)?;
    Some(String::from_utf8_lossy(mask.as_bytes()).into_owned())
}

/// Builds a change of the limits that `mask` lists, or of all limits if there is no mask.
fn quota_change(quota: v1::Quota, mask: Option<&str>) -> Result<AlterQuota, BrokerError> {
    const ALL: &str = "publish_bytes_per_s,consume_bytes_per_s,requests_per_s,connections";
    let mut change = AlterQuota { user: quota.user, ..Default::default() };
    for name in mask.unwrap_or(ALL).split(',') {
        match name.trim() {
            "publish_bytes_per_s" => change.publish_bytes_per_s = Some(quota.publish_bytes_per_s),
            "consume_bytes_per_s" => change.consume_bytes_per_s = Some(quota.consume_bytes_per_s),
            "requests_per_s" => change.requests_per_s = Some(quota.requests_per_s),
            "connections" => change.connections = Some(quota.connections),
            _ => {
                let (field, why) = (
                    quota_mask::HEADER.to_owned(),
                    format!("must be a comma-separated subset of {ALL}"),
                );
                return Err(BrokerError::InvalidArgument { field, why });
            }
        }
    }
    Ok(change)
}
