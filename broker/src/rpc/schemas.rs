//! SchemaService of one listener. The rules and permissions are in [`crate::service`].

use tonic::Request;

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    macro_rules! forward {
        ($($name:literal => $method:ident,)*) => {$(
            calls.unary(
                concat!("/highwater.v1.SchemaService/", $name),
                context,
                |context: ListenerContext, request: Request<_>| async move {
                    let caller = caller_of(&request)?;
                    context.respond(context.$method(&caller, request.into_inner()).await)
                },
            );
        )*};
    }
    forward! {
        "Register" => register_schema,
        "Lookup" => lookup_schema,
        "Check" => check_schema,
        "GetSchema" => get_schema,
        "GetVersion" => get_schema_version,
        "ListSubjects" => list_subjects,
        "ListVersions" => list_schema_versions,
        "Delete" => delete_schema,
        "GetSettings" => get_schema_settings,
        "UpdateSettings" => update_schema_settings,
    }
}
