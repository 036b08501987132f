//! SchemaService and SchemaIdService of one listener. The rules and permissions are in
//! [`crate::service`].

use tonic::Request;

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    macro_rules! forward {
        ($($name:literal => $method:ident,)*) => {$(
            calls.unary(
                concat!("/highwater.v1.", $name),
                context,
                |context: ListenerContext, request: Request<_>| async move {
                    let caller = caller_of(&request)?;
                    context.respond(context.$method(&caller, request.into_inner()).await)
                },
            );
        )*};
    }
    forward! {
        "SchemaService/Register" => register_schema,
        "SchemaService/Lookup" => lookup_schema,
        "SchemaService/Check" => check_schema,
        "SchemaService/GetSchema" => get_schema,
        "SchemaService/GetVersion" => get_schema_version,
        "SchemaService/ListSubjects" => list_subjects,
        "SchemaService/ListVersions" => list_schema_versions,
        "SchemaService/Delete" => delete_schema,
        "SchemaService/GetSettings" => get_schema_settings,
        "SchemaService/UpdateSettings" => update_schema_settings,
        "SchemaIdService/List" => list_schema_ids,
        "SchemaIdService/Reserve" => reserve_schema_ids,
    }
}
