//! Drives the real controller as the service does, and promotes as an operator would.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::internal::mirror_partition_call::Change;

use super::Handle;
use crate::cluster::{MirrorState, MirrorStop};
use crate::env::Clock;
use crate::mirrors::target::{Target, partition_calls};
use crate::mirrors::{Controller, Promotion, Verdict};

const INTERVAL_MS: i64 = 200;
const INTERVAL: Duration = Duration::from_millis(INTERVAL_MS.unsigned_abs());
const BACKOFF_MS: i64 = 50;
const PROMOTION_TIMEOUT_MS: i64 = 2_500;

pub(super) async fn control(world: Handle) {
    let shared = Arc::new(world.clone());
    let mut controller = Controller::new(shared.clone(), shared.clone(), shared, INTERVAL);
    world.lock().events.push("controllers started");
    loop {
        if world.lock().is_promoting {
            promote(&world, &mut controller).await;
        }
        controller.synchronize().await;
        controller.check_invariants();
        controller.poll().await;
        controller.check_invariants();
        if let Some(point_ms) = controller.status().recovery_point_ms {
            world.lock().check_recovery_point(point_ms);
        }
        let local = world.local();
        for topic in local.topics_in(MirrorState::Stopping) {
            let calls = partition_calls(&[topic], Some(Change::Stop(true)));
            if world.call_partitions(calls).await.len() == topic.view.partitions.len() {
                world.lock().target.advance(&topic.view.name, MirrorState::Stopped);
            }
        }
        world.sleep(INTERVAL_MS).await;
    }
}

/// Acts as an operator who fails over the failed topics, and promotes the others.
async fn promote(world: &Handle, controller: &mut Controller) {
    let local = world.local();
    for topic in local.topics_in(MirrorState::Failed) {
        let topic_ids = vec![topic.view.id.clone()];
        world.lock().stop(&MirrorStop { topic_ids, is_failover: true, ..MirrorStop::default() });
    }
    let (mut promotion, requested_ms) = (Promotion::new(None, INTERVAL), world.wall_ms());
    while world.wall_ms() < requested_ms + PROMOTION_TIMEOUT_MS {
        let verdict = promotion.step(controller).await;
        controller.check_invariants();
        match verdict {
            Verdict::Continue(_) => {}
            Verdict::Wait(why) => world.lock().obstacle = why,
            Verdict::Refuse(why) => {
                world.lock().obstacle = why;
                break;
            }
            Verdict::Ready(stop) => {
                let proposal = world.request(|world| {
                    if world.stop(&stop) {
                        world.check_promotion(&stop, requested_ms);
                    }
                    Ok(())
                });
                _ = proposal.await;
                return;
            }
        }
        world.sleep(BACKOFF_MS).await;
    }
    world.lock().events.push("promotions refused");
}
