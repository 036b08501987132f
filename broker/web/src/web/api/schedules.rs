//! Scheduled publishing: the parameters that defer a request's events, and the routes that list,
//! describe and cancel schedules. The JSON keys match those of `broker-cli schedule`.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use highwater_wire::schedule::{generated_id, listed_state};
use highwater_wire::v1::new_schedule::Time;
use highwater_wire::v1::recurrence::Rule;
use highwater_wire::views::schedule::{ScheduleDetailView, ScheduleView, ScheduledEventView};
use highwater_wire::{duration, timestamp, v1};
use ring::digest::{SHA256, digest};
use serde::Serialize;

use super::conditions::EXPECTED_OFFSET;
use super::listing::page_size;
use super::query;
use crate::error::BrokerError;
use crate::service::{PublishError, PublishPermit};
use crate::web::caller::{Caller, PathParams};
use crate::web::cloud_events::Records;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::embeddable_json;
use crate::web::{Web, positions};

const LIST_PARAMETERS: [&str; 7] =
    ["topic", "prefix", "user", "state", "only_recurring", "from", "max"];

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ScheduleListView {
    schedules: Vec<ScheduleView>,
    /// The value of `from` for the next page, or null after the last. A filtered page can be empty
    /// before that.
    next: Option<String>,
}

enum Timing {
    Once(Time),
    Recurring(v1::Recurrence),
}

impl Timing {
    fn read(parameters: &Parameters, now_ms: i64) -> Result<Option<Self>, HttpError> {
        let has = |name: &str| parameters.text(name).is_some();
        let mut given = ["at", "delay", "every", "cron"].into_iter().filter(|name| has(name));
        if let (Some(first), Some(second)) = (given.next(), given.next()) {
            return Err(HttpError::invalid(second, format!("cannot be used with {first}")));
        }
        let duration_ms = |name: &str| {
            let parsed = parameters.text(name).map(duration::parse_ms).transpose();
            parsed.map_err(|error| HttpError::invalid(name, error.to_string()))
        };
        let cron = parameters.text("cron").map(|it| Rule::Cron(it.to_owned()));
        if let rule @ Some(_) = duration_ms("every")?.map(Rule::EveryMs).or(cron) {
            if !has("id") {
                return Err(HttpError::invalid("id", "is required with every or cron"));
            }
            let time_zone = parameters.text("time_zone").unwrap_or_default().to_owned();
            let catch_up_ms = duration_ms("catch_up")?;
            return Ok(Some(Self::Recurring(v1::Recurrence { rule, time_zone, catch_up_ms })));
        }
        for (name, why) in [("time_zone", "needs cron"), ("catch_up", "needs every or cron")] {
            if has(name) {
                return Err(HttpError::invalid(name, why));
            }
        }
        let Some(at) = parameters.text("at") else {
            return Ok(duration_ms("delay")?.map(|ms| Self::Once(Time::DelayMs(ms))));
        };
        let at_ms =
            positions::parse_time(at, now_ms).map_err(|why| HttpError::invalid("at", why))?;
        // A time such as `-5m` is due at once, and must be the same in a retry.
        Ok(Some(Self::Once(Time::AtMs(if timestamp::is_relative(at) { 0 } else { at_ms }))))
    }
}

/// When to publish a request's events, and under which IDs.
pub(in crate::web) struct Deferral {
    timing: Timing,
    /// The first event's ID, or empty to generate them.
    id: String,
    request_id: u64,
}

impl Deferral {
    /// Reads the parameters of a schedule. Returns `None` if the events are due at once.
    pub(in crate::web) fn read(
        topic: &str,
        parameters: &Parameters,
        conditions: Option<&v1::PublishConditions>,
        now_ms: i64,
    ) -> Result<Option<Self>, HttpError> {
        let timing = match Timing::read(parameters, now_ms)? {
            Some(timing) => timing,
            None if parameters.text("id").is_none() => return Ok(None),
            None => return Err(HttpError::invalid("id", "needs at, delay, every or cron")),
        };
        if conditions.is_some_and(|it| it.expected_offset.is_some()) {
            return Err(HttpError::invalid(EXPECTED_OFFSET, "cannot be used with a schedule"));
        }
        let (mut id, mut request_id) = (String::new(), 0);
        // The key makes a repeated request a retry of the first.
        if let Some(key) = conditions.and_then(|it| it.idempotency_key.as_ref()) {
            let hash = digest(&SHA256, &[topic.as_bytes(), b"\0", key.as_bytes()].concat());
            let unique = hash.as_ref().first_chunk().map_or(0, |it| u128::from_be_bytes(*it));
            let last = hash.as_ref().last_chunk().map_or(0, |it| u64::from_be_bytes(*it));
            (id, request_id) = (generated_id((last >> 48) as u16, unique), last);
        }
        match parameters.text("id") {
            Some("") => Err(HttpError::invalid("id", "is empty")),
            chosen => Ok(Some(Self { timing, id: chosen.map_or(id, Into::into), request_id })),
        }
    }

    /// Schedules the events of a request to `/events`.
    pub(super) async fn schedule(
        self,
        permit: PublishPermit<'_>,
        partition: Option<u32>,
        records: Records,
    ) -> Result<Response, HttpError> {
        match records {
            Records::One(record) => {
                let stored = self.store(permit, vec![(partition, record)]).await;
                let schedule = stored.map_err(|rejected| rejected.error)?.pop();
                Ok((StatusCode::ACCEPTED, Json(schedule)).into_response())
            }
            Records::Several(records) => {
                let records = records.into_iter().map(|record| (partition, record));
                self.schedule_each(permit, records.collect()).await
            }
        }
    }

    /// Schedules several events, each of which may ask for its own partition.
    pub(super) async fn schedule_each(
        self,
        permit: PublishPermit<'_>,
        records: Vec<(Option<u32>, v1::Record)>,
    ) -> Result<Response, HttpError> {
        let stored = match records.is_empty() && matches!(self.timing, Timing::Once(_)) {
            true => Vec::new(),
            false => self.store(permit, records).await?,
        };
        Ok((StatusCode::ACCEPTED, Json(stored)).into_response())
    }

    /// Stores a schedule for each event.
    pub(in crate::web) async fn store(
        self,
        permit: PublishPermit<'_>,
        records: Vec<(Option<u32>, v1::Record)>,
    ) -> Result<Vec<ScheduleView>, PublishError> {
        let Self { timing, id, request_id } = self;
        let time = match timing {
            Timing::Once(time) => time,
            Timing::Recurring(recurrence) => {
                let Ok([(partition, record)]) = <[_; 1]>::try_from(records) else {
                    let why = "a recurring schedule needs exactly one event".to_owned();
                    return Err(
                        BrokerError::InvalidArgument { field: "body".to_owned(), why }.into()
                    );
                };
                let (recurrence, record) = (Some(recurrence), Some(record));
                let request = v1::DeclareScheduleRequest {
                    id,
                    recurrence,
                    partition,
                    record,
                    request_id,
                    ..Default::default()
                };
                let v1::DeclareScheduleResponse { schedule, recurring, .. } =
                    permit.declare_schedule(request).await?;
                return Ok(vec![ScheduleView::new(&schedule.unwrap_or_default(), recurring)]);
            }
        };
        let schedules = records.into_iter().zip(1..).map(|((partition, record), number)| {
            let id =
                if number == 1 || id.is_empty() { id.clone() } else { format!("{id}~{number}") };
            v1::NewSchedule { id, time: Some(time), partition, record: Some(record) }
        });
        let stored = permit.schedule(schedules.collect(), request_id).await?;
        Ok(stored.iter().map(|it| ScheduleView::new(it, None)).collect())
    }
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &LIST_PARAMETERS)?;
    let text = |name| parameters.text(name).unwrap_or_default().to_owned();
    let state = listed_state(parameters.non_empty("state").unwrap_or_default());
    let filter = v1::ScheduleServiceListRequest {
        topic: text("topic"),
        prefix: text("prefix"),
        state: state.map_err(|why| HttpError::invalid("state", why))?.into(),
        limit: page_size(&parameters)?.try_into().unwrap_or(u32::MAX),
        page_token: text("from"),
        include_records: false,
    };
    let request = v1::ListSchedulesRequest {
        filter: Some(filter),
        user: parameters.text("user").map(str::to_owned),
        only_recurring: parameters.boolean("only_recurring")?,
    };
    let page = web.service.schedules().list(&caller.principal, request, None).await?;
    let schedules = page
        .schedules
        .into_iter()
        .filter_map(|it| Some(ScheduleView::new(&it.schedule?, it.recurring)))
        .collect();
    let next = Some(page.next_page_token).filter(|token| !token.is_empty());
    Ok(Json(ScheduleListView { schedules, next }).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(id): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let detail =
        web.service.schedules().get(&caller.principal, &id, &topic_of(&uri)?, None).await?;
    let decoded_value = detail.decoded_value().and_then(|json| embeddable_json(json.as_bytes()));
    let record = detail.schedule.record.as_ref();
    let event = record.map(|record| ScheduledEventView::new(record, decoded_value));
    let schedule = ScheduleView::new(&detail.schedule, detail.recurring.clone());
    Ok(Json(ScheduleDetailView { schedule, event }).into_response())
}

/// Returns the parameter that tells the schedules of one ID apart, or an empty name.
fn topic_of(uri: &Uri) -> Result<String, HttpError> {
    Ok(Parameters::read(query(uri), &["topic"])?.text("topic").unwrap_or_default().to_owned())
}

pub(super) async fn cancel(
    State(web): State<Arc<Web>>,
    PathParams(id): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let request = v1::ScheduleServiceCancelRequest { id, topic: topic_of(&uri)?, request_id: 0 };
    let cancelled = web.service.schedules().cancel(&caller.principal, request, None).await?;
    Ok(Json(ScheduleView::new(&cancelled, None)).into_response())
}
