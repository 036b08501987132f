//! SchemaService and SchemaIdService of one listener. The rules and permissions are in
//! [`crate::service`].

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, request: v1::SchemaServiceRegisterRequest| {
        call.service.schemas().register(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceLookupRequest| {
        call.service.schemas().lookup(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceCheckRequest| {
        call.service.schemas().check(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceGetSchemaRequest| {
        call.service.schemas().get(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceGetVersionRequest| {
        call.service.schemas().get_version(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceListSubjectsRequest| {
        call.service.schemas().list_subjects(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceListVersionsRequest| {
        call.service.schemas().list_versions(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceDeleteRequest| {
        call.service.schemas().delete(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceGetSettingsRequest| {
        call.service.schemas().get_settings(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaServiceUpdateSettingsRequest| {
        call.service.schemas().update_settings(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaIdServiceListRequest| {
        call.service.schemas().list_ids(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SchemaIdServiceReserveRequest| {
        call.service.schemas().reserve_ids(&call.caller, request).await
    });
}
