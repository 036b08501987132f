//! SchemaService and SchemaIdService of one listener. The rules and permissions are in
//! [`crate::service`].

use tonic::Request;

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;
use crate::service::SchemaService;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    macro_rules! forward {
        ($($name:literal => $method:path,)*) => {$(
            calls.unary(
                concat!("/highwater.v1.", $name),
                context,
                |context: ListenerContext, request: Request<_>| async move {
                    let caller = caller_of(&request)?;
                    let schemas = context.service.schemas();
                    context.respond($method(schemas, &caller, request.into_inner()).await)
                },
            );
        )*};
    }
    forward! {
        "SchemaService/Register" => SchemaService::register,
        "SchemaService/Lookup" => SchemaService::lookup,
        "SchemaService/Check" => SchemaService::check,
        "SchemaService/GetSchema" => SchemaService::get,
        "SchemaService/GetVersion" => SchemaService::get_version,
        "SchemaService/ListSubjects" => SchemaService::list_subjects,
        "SchemaService/ListVersions" => SchemaService::list_versions,
        "SchemaService/Delete" => SchemaService::delete,
        "SchemaService/GetSettings" => SchemaService::get_settings,
        "SchemaService/UpdateSettings" => SchemaService::update_settings,
        "SchemaIdService/List" => SchemaService::list_ids,
        "SchemaIdService/Reserve" => SchemaService::reserve_ids,
    }
}
