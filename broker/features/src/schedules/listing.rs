//! Assembles a page of schedules from the lists of all partitions.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::internal::{ListSchedules, ScheduleTimer};
use highwater_wire::schedule::PAGE_MAX;
use highwater_wire::v1::{self, ScheduleState};

use super::validation::invalid;
use super::{Deadline, Schedules};
use crate::cluster::call_error::CallError;
use crate::error::BrokerError;

/// The size of a page if the request sets none.
const PAGE_DEFAULT: u32 = 100;
/// In each round, a partition lists at most this fraction of the page. Whatever lies beyond the
/// shortest list is read again in the next round.
const PAGE_SHARE_DIVISOR: u32 = 4;
/// The most rounds for one page, after which it is returned even if it is short.
const ROUNDS_MAX: usize = 16;

/// A position in the order of all schedules. Its text is the page token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cursor {
    time_ms: i64,
    partition: u32,
    offset: u64,
}

impl Cursor {
    const START: Self = Self { time_ms: i64::MIN, partition: 0, offset: 0 };

    fn new(partition: u32, ScheduleTimer { time_ms, offset }: ScheduleTimer) -> Self {
        Self { time_ms, partition, offset }
    }

    fn parse(token: &str) -> Option<Self> {
        if token.is_empty() {
            return Some(Self::START);
        }
        let mut parts = token.splitn(3, '.');
        let (time_ms, partition) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        Some(Self { time_ms, partition, offset: parts.next()?.parse().ok()? })
    }

    fn token(self) -> String {
        format!("{}.{}.{}", self.time_ms, self.partition, self.offset)
    }

    /// Returns the first position in `partition` that is not before this one.
    fn within(self, partition: u32) -> ScheduleTimer {
        let time_ms = self.time_ms.saturating_add(i64::from(partition < self.partition));
        ScheduleTimer { time_ms, offset: if partition == self.partition { self.offset } else { 0 } }
    }
}

/// Schedules with their positions, and the position at which to continue, if any.
type Listed = (Vec<(Cursor, v1::ListedSchedule)>, Option<Cursor>);

impl Schedules {
    /// Returns one page of the schedules that pass the request's filters and `is_visible`.
    pub async fn list(
        &self,
        v1::ListSchedulesRequest { filter, user, only_recurring }: v1::ListSchedulesRequest,
        is_visible: impl Fn(&v1::Schedule) -> bool,
        deadline: Deadline,
    ) -> Result<v1::ListSchedulesResponse, CallError> {
        let (mut request, user) = (filter.unwrap_or_default(), user.unwrap_or_default());
        let start = check(&mut request)?;
        self.check_ready()?;
        let (partitions, limit) = (self.partitions().await?, request.limit as usize);
        let (mut page, mut next) = (Vec::new(), Some(start).filter(|it| it.partition < partitions));
        let include_records = request.include_records;
        let list = ListSchedules { request: Some(request), from: None, user, only_recurring };
        // An occurrence between two rounds moves its schedule into the later one.
        let mut recurring_ids = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let is_full = page.len() >= if include_records { 1 } else { limit };
            let Some(from) = next.filter(|_| !is_full) else { break };
            let listed;
            (listed, next) = match include_records {
                true => self.list_in_turn(&list, partitions, from, deadline).await?,
                false => self.list_merged(&list, partitions, from, deadline).await?,
            };
            page.extend(listed.into_iter().filter(|(_, listed)| {
                listed.schedule.as_ref().is_some_and(|it| {
                    is_visible(it)
                        && (listed.recurring.is_none()
                            || recurring_ids.insert((it.id.clone(), it.topic.clone())))
                })
            }));
        }
        let next = page.get(limit).map(|(cursor, _)| *cursor).or(next);
        Ok(v1::ListSchedulesResponse {
            schedules: page.into_iter().take(limit).map(|(_, schedule)| schedule).collect(),
            next_page_token: next.map(Cursor::token).unwrap_or_default(),
        })
    }

    /// Counts the pending schedules of each topic. Needs feature level 10.
    pub async fn count_pending(
        &self,
        deadline: Deadline,
    ) -> Result<BTreeMap<String, u64>, CallError> {
        let partitions = 0..self.partitions().await?;
        let calls = partitions.map(|it| self.call(it, Request::CountPending(true), deadline));
        let mut counts = BTreeMap::new();
        for response in join_all(calls).await {
            for (topic, count) in response?.pending {
                *counts.entry(topic).or_default() += count;
            }
        }
        Ok(counts)
    }

    /// Lists all partitions, as far as every one of them has been examined.
    async fn list_merged(
        &self,
        list: &ListSchedules,
        partitions: u32,
        from: Cursor,
        deadline: Deadline,
    ) -> Result<Listed, CallError> {
        let mut share = list.clone();
        let filter = share.request.get_or_insert_default();
        filter.limit = filter.limit.div_ceil(PAGE_SHARE_DIVISOR);
        let lists = (0..partitions).map(|it| self.list_partition(&share, it, from, deadline));
        let (mut merged, mut end) = (Vec::new(), None::<Cursor>);
        for list in join_all(lists).await {
            let (listed, next) = list?;
            merged.extend(listed);
            end = end.into_iter().chain(next).min();
        }
        merged.retain(|(cursor, _)| end.is_none_or(|end| *cursor < end));
        merged.sort_unstable_by_key(|(cursor, _)| *cursor);
        Ok((merged, end))
    }

    /// Lists one partition after the other, so that each record is transferred only once.
    async fn list_in_turn(
        &self,
        list: &ListSchedules,
        partitions: u32,
        from: Cursor,
        deadline: Deadline,
    ) -> Result<Listed, CallError> {
        let (listed, next) = self.list_partition(list, from.partition, from, deadline).await?;
        let following = Cursor { partition: from.partition + 1, ..Cursor::START };
        Ok((listed, next.or(Some(following).filter(|it| it.partition < partitions))))
    }

    async fn list_partition(
        &self,
        list: &ListSchedules,
        partition: u32,
        from: Cursor,
        deadline: Deadline,
    ) -> Result<Listed, CallError> {
        let list = ListSchedules { from: Some(from.within(partition)), ..list.clone() };
        let mut response = self.call(partition, Request::List(list), deadline).await?;
        let cursor = |timer| Cursor::new(partition, timer);
        let schedules = response.schedules.into_iter().map(|it| v1::ListedSchedule {
            recurring: response.recurring.remove(&it.id),
            schedule: Some(it),
        });
        let listed = response.positions.into_iter().map(cursor).zip(schedules).collect();
        Ok((listed, response.next.map(cursor)))
    }
}

/// Validates a request, fills in its default limit, and returns where its page starts.
fn check(request: &mut v1::ScheduleServiceListRequest) -> Result<Cursor, BrokerError> {
    use ScheduleState::{Failed, Publishing, Scheduled, Unspecified};
    if ![Unspecified, Scheduled, Publishing, Failed].map(i32::from).contains(&request.state) {
        return Err(invalid("state", "only scheduled, publishing and failed schedules are listed"));
    }
    match request.limit {
        0 => request.limit = PAGE_DEFAULT,
        1..=PAGE_MAX => {}
        _ => return Err(invalid("limit", format!("must be at most {PAGE_MAX}"))),
    }
    let start = Cursor::parse(&std::mem::take(&mut request.page_token));
    start.ok_or_else(|| invalid("page_token", "is not from an earlier response"))
}
