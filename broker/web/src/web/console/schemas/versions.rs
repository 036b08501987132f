//! Fetches the versions of the subject that a page is about.

use highwater_wire::v1::schema_service_list_versions_request::Filter;
use highwater_wire::v1::{self, DeletedFilter};

use crate::service::CallError;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::http_error::{HttpError, required};
use crate::web::parameters::Parameters;

/// Returns the parameter `name`. Spaces around a subject's name are part of it.
pub(super) fn read_name(parameters: &Parameters) -> Result<&str, HttpError> {
    let name = parameters.text("name").filter(|name| !name.is_empty());
    name.ok_or_else(|| HttpError::invalid("name", "must be the name of a subject"))
}

/// Fetches a version with its text, even if it is soft-deleted.
pub(super) async fn fetch_version(
    web: &Web,
    caller: &Caller,
    subject: &str,
    version: i32,
) -> Result<v1::SchemaVersion, CallError> {
    let request = v1::SchemaServiceGetVersionRequest {
        subject: subject.to_owned(),
        version,
        include_deleted: true,
        serialized: false,
    };
    let response = web.service.schemas().get_version(&caller.principal, request).await?;
    Ok(required(response.version, "version")?)
}

/// Lists versions without their texts, also soft-deleted ones, until there are more than
/// `count_max`.
pub(super) async fn list_versions(
    web: &Web,
    caller: &Caller,
    filter: Filter,
    count_max: usize,
) -> Result<Vec<v1::SchemaVersion>, CallError> {
    let mut request = v1::SchemaServiceListVersionsRequest {
        filter: Some(filter),
        deleted: DeletedFilter::Include.into(),
        ..Default::default()
    };
    let mut versions = Vec::new();
    loop {
        let page = web.service.schemas().list_versions(&caller.principal, request.clone()).await?;
        versions.extend(page.versions);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() || versions.len() > count_max {
            return Ok(versions);
        }
    }
}
