//! The JSON views of `cluster balance` and `cluster rebalance --cancel`.

use highwater_client::balance::{Balance, CancelledMoves, MoveProgress, MoveReason, MoveTotal};
use serde::Serialize;

use super::MoveView;
use crate::args::BalanceMode;

/// The output of `cluster balance`.
#[derive(Debug, Serialize)]
pub(crate) struct BalanceView {
    mode: BalanceMode,
    balanced: bool,
    moving: u64,
    planned: u64,
    bytes_left: u64,
    /// Null if moves have no rate limit.
    time_left_ms: Option<u64>,
    totals: Vec<TotalView>,
    /// The first of the moves in progress.
    moves: Vec<ProgressView>,
    obstacles: Vec<String>,
}

#[derive(Debug, Serialize)]
struct TotalView {
    reason: String,
    moving: u32,
    planned: u32,
    bytes_left: u64,
}

#[derive(Debug, Serialize)]
struct ProgressView {
    #[serde(flatten)]
    partition: MoveView,
    reason: String,
    bytes_left: u64,
    waits_for: Option<String>,
}

impl From<&Balance> for BalanceView {
    fn from(balance: &Balance) -> Self {
        Self {
            mode: balance.is_on.into(),
            balanced: balance.is_balanced(),
            moving: balance.moving(),
            planned: balance.planned(),
            bytes_left: balance.bytes_left,
            time_left_ms: balance.time_left_ms,
            totals: balance.totals.iter().map(Into::into).collect(),
            moves: balance.moves.iter().map(Into::into).collect(),
            obstacles: balance.obstacles.clone(),
        }
    }
}

impl From<&MoveTotal> for TotalView {
    fn from(total: &MoveTotal) -> Self {
        let MoveTotal { moving, planned, bytes_left, .. } = *total;
        Self { reason: reason_key(total.reason()), moving, planned, bytes_left }
    }
}

impl From<&MoveProgress> for ProgressView {
    fn from(progress: &MoveProgress) -> Self {
        let planned = progress.planned.clone().unwrap_or_default();
        Self {
            partition: MoveView {
                topic: planned.topic,
                partition: planned.partition,
                from: planned.from_node_ids,
                to: planned.to_node_ids,
            },
            reason: reason_key(progress.reason()),
            bytes_left: progress.bytes_left,
            waits_for: Some(progress.waits_for.clone()).filter(|why| !why.is_empty()),
        }
    }
}

/// Returns a reason's stable name, such as `topic_spread`.
fn reason_key(reason: MoveReason) -> String {
    reason.as_str_name().trim_start_matches("MOVE_REASON_").to_ascii_lowercase()
}

/// The output of `cluster balance on` and `off`.
#[derive(Debug, Serialize)]
pub(crate) struct ModeView {
    pub(crate) mode: BalanceMode,
}

/// The output of `cluster rebalance --cancel`.
#[derive(Debug, Serialize)]
pub(crate) struct CancellationView {
    pub(crate) cancelled: u32,
    pub(crate) continuing: u32,
    pub(crate) mode: BalanceMode,
}

impl From<CancelledMoves> for CancellationView {
    fn from(moves: CancelledMoves) -> Self {
        Self { cancelled: moves.cancelled, continuing: moves.continuing, mode: moves.is_on.into() }
    }
}
