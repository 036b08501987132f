//! AclService, PrincipalService and AuditService: converts their messages and calls
//! [`crate::service`].

use highwater_wire::internal::RightImage;
use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;
use super::public_methods::Call;
use crate::access::UserGroups;
use crate::service::{CallError, to_rules};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, _: v1::ListAclsRequest| {
        let rules = call.service.access().list_acls(&call.caller).await?;
        Ok(v1::ListAclsResponse { acls: rules.into_iter().map(to_acl).collect() })
    });
    calls.simple(context, async |call, request: v1::CreateAclsRequest| {
        call.service.access().add_acls(&call.caller, to_rules(request.acls)?).await?;
        Ok(v1::CreateAclsResponse {})
    });
    calls.simple(context, async |call, request: v1::DeleteAclsRequest| {
        call.service.access().remove_acls(&call.caller, to_rules(request.acls)?).await?;
        Ok(v1::DeleteAclsResponse {})
    });
    calls.simple(context, async |call, request: v1::CheckAclsRequest| {
        evaluate(call, &request.checks, &[]).await
    });
    calls.simple(context, async |call, request: v1::CheckMemberAclsRequest| {
        evaluate(call, &request.checks, &request.groups).await
    });
    calls.simple(context, async |call, request: v1::CheckPrincipalsRequest| {
        let warnings = call.service.access().check_principals(&call.caller, &request.principals)?;
        Ok(v1::CheckPrincipalsResponse { warnings })
    });
    calls.simple(context, async |call, _: v1::GetCallerGroupsRequest| {
        call.service.authorizer().check_authenticated(&call.caller)?;
        let names = call.caller.groups().into_iter().flat_map(UserGroups::names);
        Ok(v1::GetCallerGroupsResponse { groups: names.map(str::to_owned).collect() })
    });
    calls.simple(context, async |call, _: v1::FlushAuditRequest| {
        call.service.audit().flush(&call.caller).await?;
        Ok(v1::FlushAuditResponse {})
    });
}

async fn evaluate(
    call: Call,
    checks: &[v1::AclCheck],
    groups: &[String],
) -> Result<v1::CheckAclsResponse, CallError> {
    let decisions = call.service.access().check_acls(&call.caller, checks, groups).await?;
    let decisions = decisions.into_iter().map(|decision| v1::AclDecision {
        allowed_by: decision.allowed_by.map(to_acl),
        denied_by: decision.denied_by.into_iter().map(to_acl).collect(),
    });
    Ok(v1::CheckAclsResponse { decisions: decisions.collect() })
}

/// Stored rules and the public enums both use Kafka's numbers.
fn to_acl(rule: RightImage) -> v1::Acl {
    let RightImage { principal, kind, name, is_prefix, operation, host, is_denied } = rule;
    let (operation, resource_type) = (operation.cast_signed(), kind.cast_signed());
    v1::Acl { principal, host, operation, resource_type, name, is_prefix, is_deny: is_denied }
}
