//! `highwater.pubsub.v1.PubSubService`, which any node serves completely.

mod publish;
mod status;
pub(super) mod subscribe;

use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    let path = "/highwater.pubsub.v1.PubSubService/Publish";
    calls.encoded_unary(path, context, publish::publish, publish::too_large).accept_batches();
}
