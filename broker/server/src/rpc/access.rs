//! AccessService and ClientQuotaService of one listener. Authorization and validation are in
//! [`crate::service`].

use highwater_wire::internal::AlterQuota;
use highwater_wire::permission::{KIND_MAX_HEADER, ResourceType};
use highwater_wire::{quota_mask, v1};
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;
use crate::access::rights::limit_resource_types;
use crate::error::BrokerError;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.AccessService/GetAuth", context, get_auth);
    calls.unary("/highwater.v1.AccessService/SetAuth", context, set_auth);
    calls.unary("/highwater.v1.AccessService/PutUser", context, put_user);
    calls.unary("/highwater.v1.AccessService/RemoveUser", context, remove_user);
    calls.unary("/highwater.v1.AccessService/ListUsers", context, list_users);
    calls.unary("/highwater.v1.AccessService/ChangeRight", context, change_right);
    calls.unary("/highwater.v1.AccessService/CreateKey", context, create_key);
    calls.unary("/highwater.v1.AccessService/RevokeKey", context, revoke_key);
    calls.unary("/highwater.v1.AccessService/Explain", context, explain);
    calls.unary("/highwater.v1.AccessService/SetQuota", context, set_quota);
    calls.unary("/highwater.v1.AccessService/ListQuotas", context, list_quotas);
    calls.unary("/highwater.v1.ClientQuotaService/SetClientQuota", context, set_client_quota);
    calls.unary("/highwater.v1.ClientQuotaService/ListClientQuotas", context, list_client_quotas);
}

async fn get_auth(
    context: ListenerContext,
    request: Request<v1::GetAuthRequest>,
) -> Result<Response<v1::GetAuthResponse>, Status> {
    let principal = caller_of(&request)?.to_string();
    Ok(Response::new(v1::GetAuthResponse {
        state: context.service.authorizer().auth_state().into(),
        principal,
    }))
}

async fn set_auth(
    context: ListenerContext,
    request: Request<v1::SetAuthRequest>,
) -> Result<Response<v1::SetAuthResponse>, Status> {
    let set =
        context.service.access().set_auth(&caller_of(&request)?, request.get_ref().state()).await;
    context.respond(set.map(|()| v1::SetAuthResponse {}))
}

async fn put_user(
    context: ListenerContext,
    request: Request<v1::PutUserRequest>,
) -> Result<Response<v1::PutUserResponse>, Status> {
    let put = context.service.access().put_user(&caller_of(&request)?, request.into_inner()).await;
    context.respond(put.map(|()| v1::PutUserResponse {}))
}

async fn remove_user(
    context: ListenerContext,
    request: Request<v1::RemoveUserRequest>,
) -> Result<Response<v1::RemoveUserResponse>, Status> {
    let removed =
        context.service.access().remove_user(&caller_of(&request)?, &request.get_ref().name).await;
    context.respond(removed.map(|()| v1::RemoveUserResponse {}))
}

async fn list_users(
    context: ListenerContext,
    request: Request<v1::ListUsersRequest>,
) -> Result<Response<v1::ListUsersResponse>, Status> {
    let kind_max = request.metadata().get(KIND_MAX_HEADER);
    let kind_max: Option<i32> = kind_max.and_then(|value| value.to_str().ok()?.parse().ok());
    let kind_max = kind_max.unwrap_or(ResourceType::Cluster.into());
    let response = context.service.access().users(&caller_of(&request)?).map(|mut users| {
        users.iter_mut().for_each(|user| limit_resource_types(user, kind_max));
        v1::ListUsersResponse { users }
    });
    context.respond(response)
}

async fn change_right(
    context: ListenerContext,
    request: Request<v1::ChangeRightRequest>,
) -> Result<Response<v1::ChangeRightResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::ChangeRightRequest { user, right, is_withdrawn } = request.into_inner();
    let right = right.unwrap_or_default();
    let changed = context.service.access().change_right(&caller, &user, &right, is_withdrawn).await;
    context.respond(changed.map(|()| v1::ChangeRightResponse {}))
}

async fn create_key(
    context: ListenerContext,
    request: Request<v1::CreateKeyRequest>,
) -> Result<Response<v1::CreateKeyResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::CreateKeyRequest { user, lifetime_ms } = request.into_inner();
    context.respond(context.service.access().create_key(&caller, &user, lifetime_ms).await)
}

async fn revoke_key(
    context: ListenerContext,
    request: Request<v1::RevokeKeyRequest>,
) -> Result<Response<v1::RevokeKeyResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::RevokeKeyRequest { user, id } = request.into_inner();
    let revoked = context.service.access().revoke_key(&caller, &user, &id).await;
    context.respond(revoked.map(|()| v1::RevokeKeyResponse {}))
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

async fn list_quotas(
    context: ListenerContext,
    request: Request<v1::ListQuotasRequest>,
) -> Result<Response<v1::ListQuotasResponse>, Status> {
    let quotas = context.service.quotas().list(&caller_of(&request)?);
    context.respond(quotas.map(|quotas| v1::ListQuotasResponse { quotas: quotas.by_user() }))
}

async fn list_client_quotas(
    context: ListenerContext,
    request: Request<v1::ListClientQuotasRequest>,
) -> Result<Response<v1::ListClientQuotasResponse>, Status> {
    let quotas =
        context.service.quotas().list(&caller_of(&request)?).map(|quotas| quotas.by_client_id());
    context.respond(quotas.map(|quotas| v1::ListClientQuotasResponse { quotas }))
}

async fn explain(
    context: ListenerContext,
    request: Request<v1::ExplainRequest>,
) -> Result<Response<v1::ExplainResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::ExplainRequest { user, right } = request.into_inner();
    context.respond(context.service.access().explain(&caller, &user, &right.unwrap_or_default()))
}
