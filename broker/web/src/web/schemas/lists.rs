//! The routes that return lists. Clients expect a whole list in one response, so a long one is
//! streamed while the service returns it page by page.

use std::collections::BTreeSet;
use std::future::ready;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use highwater_wire::v1;
use highwater_wire::v1::schema_service_list_versions_request::Filter;
use serde::Serialize;
use serde_json::json;

use super::request::Call;
use super::subjects::find;
use super::views::VersionView;
use crate::error::BrokerError;
use crate::web::http_error::HttpError;

/// How much of a response is rendered before it is sent.
const CHUNK_BYTES: usize = 256 << 10;

/// The items of a list, which are fetched on demand.
type Items<T> = BoxStream<'static, Result<T, HttpError>>;

pub(super) async fn subjects(call: Call) -> Result<Body, HttpError> {
    let request = v1::SchemaServiceListSubjectsRequest {
        prefix: call.subject_prefix()?,
        deleted: call.deleted_filter()?.into(),
        ..Default::default()
    };
    let (web, principal) = (Arc::clone(&call.web), call.principal.clone());
    let subjects = paged(move |page_token| {
        let (web, principal) = (Arc::clone(&web), principal.clone());
        let request = v1::SchemaServiceListSubjectsRequest { page_token, ..request.clone() };
        async move {
            let page = web.service.schemas().list_subjects(&principal, request).await?;
            Ok((page.subjects, page.next_page_token))
        }
    });
    respond(&call, subjects.map_ok(|subject| subject.name)).await
}

pub(super) async fn schemas(call: Call) -> Result<Body, HttpError> {
    let request = v1::SchemaServiceListVersionsRequest {
        latest_only: call.flag("latestOnly")?,
        include_text: true,
        ..request(&call, Filter::Prefix(call.subject_prefix()?))?
    };
    respond(&call, versions(&call, request).map(|found| found.and_then(VersionView::new))).await
}

pub(super) async fn version_numbers(call: Call) -> Result<Body, HttpError> {
    let request = request(&call, Filter::Subject(call.subject()?))?;
    respond(&call, versions(&call, request).map_ok(|found| found.version)).await
}

pub(super) async fn versions_with_id(call: Call) -> Result<Body, HttpError> {
    let versions = versions(&call, request(&call, Filter::Id(call.id()?))?);
    let pairs = versions.map_ok(|it| json!({"subject": it.subject, "version": it.version}));
    respond(&call, pairs).await
}

pub(super) async fn subjects_with_id(call: Call) -> Result<Body, HttpError> {
    let versions = versions(&call, request(&call, Filter::Id(call.id()?))?);
    let subjects: BTreeSet<String> = versions.map_ok(|found| found.subject).try_collect().await?;
    respond(&call, stream::iter(subjects).map(Ok)).await
}

pub(super) async fn referring_ids(call: Call) -> Result<Body, HttpError> {
    let version = find(&call, call.version()?).await?.version;
    let target = v1::SchemaReference { name: String::new(), subject: call.subject()?, version };
    let versions = versions(&call, request(&call, Filter::ReferringTo(target))?);
    let ids: BTreeSet<i32> = versions.map_ok(|found| found.id).try_collect().await?;
    respond(&call, stream::iter(ids).map(Ok)).await
}

/// Returns the request for the versions that `filter` and the call's parameters select.
pub(super) fn request(
    call: &Call,
    filter: Filter,
) -> Result<v1::SchemaServiceListVersionsRequest, HttpError> {
    let deleted = call.deleted_filter()?.into();
    Ok(v1::SchemaServiceListVersionsRequest { filter: Some(filter), deleted, ..Default::default() })
}

/// Returns the versions on all pages of `request`.
pub(super) fn versions(
    call: &Call,
    request: v1::SchemaServiceListVersionsRequest,
) -> Items<v1::SchemaVersion> {
    let (web, principal) = (Arc::clone(&call.web), call.principal.clone());
    paged(move |page_token| {
        let (web, principal) = (Arc::clone(&web), principal.clone());
        let request = v1::SchemaServiceListVersionsRequest { page_token, ..request.clone() };
        async move {
            let page = web.service.schemas().list_versions(&principal, request).await?;
            Ok((page.versions, page.next_page_token))
        }
    })
}

/// Joins pages. `fetch` takes a page's token, and returns its items and the next page's token.
fn paged<T, F>(fetch: impl Fn(String) -> F + Send + 'static) -> Items<T>
where
    T: Send + 'static,
    F: Future<Output = Result<(Vec<T>, String), HttpError>> + Send + 'static,
{
    let pages = stream::try_unfold(Some(String::new()), move |token: Option<String>| {
        let page = token.map(&fetch);
        async move {
            let Some(page) = page else { return Ok::<_, HttpError>(None) };
            let (items, next) = page.await?;
            let items = stream::iter(items).map(Ok::<T, HttpError>);
            Ok(Some((items, Some(next).filter(|next| !next.is_empty()))))
        }
    });
    pages.try_flatten().boxed()
}

/// Responds with the items that the parameters `offset` and `limit` select.
async fn respond<T: Serialize + 'static>(
    call: &Call,
    items: impl Stream<Item = Result<T, HttpError>> + Send + 'static,
) -> Result<Body, HttpError> {
    let (offset, limit) = (call.count("offset")?, call.count("limit")?);
    let items = items.map(|item| {
        serde_json::to_vec(&item?).map_err(|error| {
            BrokerError::Internal(format!("rendering JSON failed: {error}")).into()
        })
    });
    array(items.boxed(), offset.unwrap_or(0), limit.unwrap_or(usize::MAX)).await
}

/// Joins JSON values into an array. An error after the first chunk closes the connection, so the
/// client cannot mistake a part of the list for the whole.
async fn array(items: Items<Vec<u8>>, offset: usize, limit: usize) -> Result<Body, HttpError> {
    let selected = items
        .enumerate()
        .filter_map(move |(index, item)| ready((item.is_err() || index >= offset).then_some(item)));
    let mut writer = ArrayWriter { items: selected.take(limit).boxed(), is_first: true };
    let mut first = b"[".to_vec();
    if writer.fill(&mut first).await? == Progress::Finished {
        return Ok(first.into());
    }
    let rest = stream::try_unfold(Some(writer), |writer| async move {
        let Some(mut writer) = writer else { return Ok::<_, io::Error>(None) };
        let mut chunk = Vec::new();
        let progress = writer.fill(&mut chunk).await.map_err(|it| io::Error::other(it.detail))?;
        Ok(Some((chunk, (progress == Progress::Unfinished).then_some(writer))))
    });
    Ok(Body::from_stream(stream::iter([Ok(first)]).chain(rest)))
}

#[derive(PartialEq)]
enum Progress {
    Finished,
    Unfinished,
}

/// Writes what follows an array's opening bracket.
struct ArrayWriter {
    items: Items<Vec<u8>>,
    is_first: bool,
}

impl ArrayWriter {
    async fn fill(&mut self, chunk: &mut Vec<u8>) -> Result<Progress, HttpError> {
        while chunk.len() < CHUNK_BYTES {
            let Some(item) = self.items.try_next().await? else {
                chunk.push(b']');
                return Ok(Progress::Finished);
            };
            if !std::mem::take(&mut self.is_first) {
                chunk.push(b',');
            }
            chunk.extend(item);
        }
        Ok(Progress::Unfinished)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE_ITEMS: usize = 40_000;

    /// Returns three pages of consecutive numbers, of which `failing_page` fails.
    fn numbers(failing_page: Option<usize>) -> Items<Vec<u8>> {
        paged(move |token: String| async move {
            let page = token.len();
            if failing_page == Some(page) {
                return Err(HttpError::invalid("page", "fails"));
            }
            let numbers = (page * PAGE_ITEMS..).take(PAGE_ITEMS);
            let next = if page < 2 { token + "x" } else { String::new() };
            Ok((numbers.map(|number| number.to_string().into_bytes()).collect(), next))
        })
    }

    #[tokio::test]
    async fn array_spans_pages_and_chunks() {
        for (offset, limit) in [(0, usize::MAX), (PAGE_ITEMS - 1, 2), (5, 0), (3 * PAGE_ITEMS, 1)] {
            let body = array(numbers(None), offset, limit).await.unwrap();
            let text = axum::body::to_bytes(body, usize::MAX).await.unwrap();
            let expected: Vec<usize> = (0..3 * PAGE_ITEMS).skip(offset).take(limit).collect();
            assert_eq!(serde_json::from_slice::<Vec<usize>>(&text).unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn failed_page_never_gives_a_shorter_list() {
        assert!(array(numbers(Some(0)), 10, usize::MAX).await.is_err(), "before the offset");
        let body = array(numbers(Some(2)), 0, usize::MAX).await.unwrap();
        assert!(axum::body::to_bytes(body, usize::MAX).await.is_err(), "after the first chunk");
    }
}
