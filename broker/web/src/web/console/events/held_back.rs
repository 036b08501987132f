//! Names the open transactions at which readers stop.

use highwater_wire::v1;
use maud::{Html, html};

use crate::service::Hold;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::ui::text::{number, url_encode};

/// The most partitions that a topic's page lists as held back.
const NOTICES_MAX: usize = 5;

pub(in crate::web) fn explanation(blocking: &v1::BlockingTransaction) -> Html {
    html! {
        "Reading stops at offset " (number(blocking.stable_offset)) " until "
        (transaction(&blocking.name, blocking.producer_id)) " ends."
    }
}

pub(in crate::web) fn offset_explanation(pending: &v1::PendingOffset) -> Html {
    html! {
        "A new owner has to wait for the offsets of "
        (transaction(&pending.transaction, pending.producer_id)) "."
    }
}

fn transaction(name: &str, producer_id: i64) -> Html {
    html! {
        @if name.is_empty() {
            "the transaction of producer " (producer_id)
        } @else {
            "transaction " a href={ "/transactions/" (url_encode(name)) } { code { (name) } }
        }
    }
}

/// Explains why the newest events of some of `partitions` are not shown.
pub(in crate::web) async fn notices(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partitions: Vec<u32>,
) -> Html {
    let only = partitions.first().copied().filter(|_| partitions.len() == 1);
    // The events are worth showing without the explanation.
    render(&web.service.groups().holds(&caller.principal, topic, only).await.unwrap_or_default())
}

pub(in crate::web) fn render(held: &[Hold]) -> Html {
    html! {
        @for it in held.iter().take(NOTICES_MAX) {
            p.notice.busy { "Partition " (it.partition) " has newer events that are not shown. " (explanation(&it.transaction)) }
        }
        @if held.len() > NOTICES_MAX {
            p.none { "Open transactions hold back " (held.len()) " partitions in total." }
        }
    }
}
