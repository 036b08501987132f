//! Drives the real controller as the service does, and promotes as an operator would.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::mirror_partition_call::Change;
use rand::RngExt;

use super::Handle;
use crate::cluster::{MirrorState, TopicPatterns};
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
        publish_status(&world, &controller);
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

fn publish_status(world: &Handle, controller: &Controller) {
    let (status, mut world) = (controller.status(), world.lock());
    if let Some(point_ms) = status.recovery_point_ms {
        world.check_recovery_point(point_ms);
    }
    match world.random.random_range(0..8) {
        0 => world.check_report(Some(&status)),
        1 => world.check_report(None),
        _ => {}
    }
    world.status = Some(status);
}

/// Acts as an operator who fails over the failed topics, and promotes the others.
async fn promote(world: &Handle, controller: &mut Controller) {
    let local = world.local();
    for topic in local.topics_in(MirrorState::Failed) {
        let patterns =
            TopicPatterns::new(vec![topic.view.name.clone()]).expect("the name is valid");
        let status = controller.status();
        world.lock().fail_over(Some(&status), Some(&patterns));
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
                        world.check_report(None);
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
