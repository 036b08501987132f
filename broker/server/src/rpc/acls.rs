//! AclService, PrincipalService and AuditService: converts their messages and calls
//! [`crate::service`].

use highwater_wire::internal::RightImage;
use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;
use crate::access::{Principal, UserGroups};
use crate::service::to_rules;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.AclService/ListAcls", context, list_acls);
    calls.unary("/highwater.v1.AclService/CreateAcls", context, create_acls);
    calls.unary("/highwater.v1.AclService/DeleteAcls", context, delete_acls);
    calls.unary("/highwater.v1.AclService/CheckAcls", context, check_acls);
    calls.unary("/highwater.v1.PrincipalService/CheckMemberAcls", context, check_member_acls);
    calls.unary("/highwater.v1.PrincipalService/CheckPrincipals", context, check_principals);
    calls.unary("/highwater.v1.PrincipalService/GetCallerGroups", context, get_caller_groups);
    calls.unary("/highwater.v1.AuditService/FlushAudit", context, flush_audit);
}

async fn list_acls(
    context: ListenerContext,
    request: Request<v1::ListAclsRequest>,
) -> Result<Response<v1::ListAclsResponse>, Status> {
    let rules = context.service.access().list_acls(&caller_of(&request)?).await;
    let acls = rules.map(|rules| rules.into_iter().map(to_acl).collect());
    context.respond(acls.map(|acls| v1::ListAclsResponse { acls }))
}

async fn create_acls(
    context: ListenerContext,
    request: Request<v1::CreateAclsRequest>,
) -> Result<Response<v1::CreateAclsResponse>, Status> {
    let caller = caller_of(&request)?;
    let created = async {
        context.service.access().add_acls(&caller, to_rules(request.into_inner().acls)?).await
    };
    context.respond(created.await.map(|()| v1::CreateAclsResponse {}))
}

async fn delete_acls(
    context: ListenerContext,
    request: Request<v1::DeleteAclsRequest>,
) -> Result<Response<v1::DeleteAclsResponse>, Status> {
    let caller = caller_of(&request)?;
    let deleted = async {
        context.service.access().remove_acls(&caller, to_rules(request.into_inner().acls)?).await
    };
    context.respond(deleted.await.map(|()| v1::DeleteAclsResponse {}))
}

async fn check_acls(
    context: ListenerContext,
    request: Request<v1::CheckAclsRequest>,
) -> Result<Response<v1::CheckAclsResponse>, Status> {
    evaluate(&context, &caller_of(&request)?, &request.get_ref().checks, &[]).await
}

async fn check_member_acls(
    context: ListenerContext,
    request: Request<v1::CheckMemberAclsRequest>,
) -> Result<Response<v1::CheckAclsResponse>, Status> {
    let v1::CheckMemberAclsRequest { checks, groups, .. } = request.get_ref();
    evaluate(&context, &caller_of(&request)?, checks, groups).await
}

async fn evaluate(
    context: &ListenerContext,
    caller: &Principal,
    checks: &[v1::AclCheck],
    groups: &[String],
) -> Result<Response<v1::CheckAclsResponse>, Status> {
    let decisions = context.service.access().check_acls(caller, checks, groups).await;
    let response = decisions.map(|decisions| {
        let decisions = decisions.into_iter().map(|decision| v1::AclDecision {
            allowed_by: decision.allowed_by.map(to_acl),
            denied_by: decision.denied_by.into_iter().map(to_acl).collect(),
        });
        v1::CheckAclsResponse { decisions: decisions.collect() }
    });
    context.respond(response)
}

async fn check_principals(
    context: ListenerContext,
    request: Request<v1::CheckPrincipalsRequest>,
) -> Result<Response<v1::CheckPrincipalsResponse>, Status> {
    let principals = &request.get_ref().principals;
    let warnings = context.service.access().check_principals(&caller_of(&request)?, principals);
    context.respond(warnings.map(|warnings| {
        let mut response = v1::CheckPrincipalsResponse::default();
        response.warnings = warnings;
        response
    }))
}

async fn get_caller_groups(
    context: ListenerContext,
    request: Request<v1::GetCallerGroupsRequest>,
) -> Result<Response<v1::GetCallerGroupsResponse>, Status> {
    let caller = caller_of(&request)?;
    let mut response = v1::GetCallerGroupsResponse::default();
    response
        .groups
        .extend(caller.groups().into_iter().flat_map(UserGroups::names).map(str::to_owned));
    context.respond(context.service.authorizer().check_authenticated(&caller).map(|()| response))
}

async fn flush_audit(
    context: ListenerContext,
    request: Request<v1::FlushAuditRequest>,
) -> Result<Response<v1::FlushAuditResponse>, Status> {
    let flushed = context.service.audit().flush(&caller_of(&request)?).await;
    context.respond(flushed.map(|()| v1::FlushAuditResponse {}))
}

/// Stored rules and the public enums both use Kafka's numbers.
fn to_acl(rule: RightImage) -> v1::Acl {
    let RightImage { principal, kind, name, is_prefix, operation, host, is_denied } = rule;
    let (operation, resource_type) = (operation.cast_signed(), kind.cast_signed());
    v1::Acl { principal, host, operation, resource_type, name, is_prefix, is_deny: is_denied }
}
