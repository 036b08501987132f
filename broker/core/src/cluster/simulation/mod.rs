//! Simulates a cluster that looks after itself: the real metadata, planner and controller decisions,
//! in a model of machines, links and disks that has no Raft or I/O.
//!
//! A run injects faults, ends them, and then requires that the cluster comes to rest. It then injects
//! faults that last, which the remedies in health must end. The same seed gives the same trace. `docs/internals/simulation.md` lists the invariants.

mod controller;
mod faults;
mod goals;
mod health;
mod logs;
mod machines;
mod oracle;
mod remedies;
mod scale;
mod tests;
mod verdicts;
mod world;

use std::ops::RangeInclusive;

use rand::RngExt;
use rand::seq::IteratorRandom;

use self::controller::Controller;
use self::oracle::Oracle;
use self::world::World;
use crate::findings::Severity;

/// The length of a step. Failure detection takes less, and a status arrives one step late.
const STEP_S: u64 = 5;
/// For this long after the faults, steps stay short and the oracle keeps to its deadlines.
const RECOVERY_S: u64 = 300;
/// The length of a later step, and of one in which nothing is moving.
const LONG_STEP_S: u64 = 60;
const IDLE_STEP_S: u64 = 1_200;
/// A replica may return after an hour, so a cluster is at rest only once it has been idle for longer.
const REST_S: u64 = 4_000;
const CONVERGENCE_S_MAX: u64 = 12 * 3_600;
/// How often an operator may have to apply what health names.
const REMEDY_ROUNDS_MAX: usize = 12;

struct Simulation {
    world: World,
    controller: Controller,
    oracle: Oracle,
}

impl Simulation {
    fn new(seed: u64, founders: RangeInclusive<usize>) -> Self {
        Self {
            world: World::new(seed, founders),
            controller: Controller::new(),
            oracle: Oracle::default(),
        }
    }

    fn run(&mut self, fault_seconds: u64) {
        self.step(STEP_S);
        faults::create_first_topics(&mut self.world);
        while self.world.now < fault_seconds {
            faults::inject(&mut self.world, &mut self.oracle);
            self.step(STEP_S);
        }
        self.world.counters.add("simulated seconds", fault_seconds);
        faults::end(&mut self.world);
        self.controller.has_races = false;
        for _ in 0..RECOVERY_S / STEP_S {
            self.step(STEP_S);
            faults::resume_balancing(&mut self.world);
        }
        self.come_to_rest();
        goals::check_rest(&mut self.world);
        let until = self.world.now + 1_000 * CONVERGENCE_S_MAX;
        for _ in 0..self.world.random.random_range(0..4) {
            faults::inject_fault(&mut self.world, until);
        }
        self.follow_remedies();
    }

    /// C8: replaces machines one by one, each under a new ID, without a command.
    fn replace_machines(&mut self, count: usize) {
        (self.controller.has_races, self.world.replicas_min) = (false, 3);
        self.step(STEP_S);
        faults::create_first_topics(&mut self.world);
        let size = self.world.members().count();
        while self.world.is_upgrading || !self.world.metadata.balance.is_on {
            faults::resume_balancing(&mut self.world);
        }
        for _ in 0..count {
            let members: Vec<_> = self.world.members().collect();
            let old = members.into_iter().choose(&mut self.world.random).unwrap();
            faults::replace(&mut self.world, old);
            let deadline = self.world.now + CONVERGENCE_S_MAX;
            (0..4).for_each(|_| self.step(STEP_S));
            while self.world.members().count() > size {
                assert!(self.world.now < deadline, "C8: node {old} is not replaced");
                self.step(LONG_STEP_S);
            }
        }
        self.come_to_rest();
        goals::check_rest(&mut self.world);
        let health = verdicts::health(&self.world);
        assert!(health.is_healthy, "C8: the cluster needs a command: {health:?}");
    }

    /// C9: the remedies that health names, and nothing else, make the cluster healthy.
    fn follow_remedies(&mut self) {
        for _ in 0..REMEDY_ROUNDS_MAX {
            (0..2 * LONG_STEP_S / STEP_S).for_each(|_| self.step(STEP_S));
            let mut health = verdicts::health(&self.world);
            if health.is_healthy || !remedies::apply(&mut self.world, &health) {
                self.come_to_rest();
                health = verdicts::health(&self.world);
            }
            if health.is_healthy {
                return;
            }
        }
        let health = verdicts::health(&self.world);
        let problems = health.with_severity(Severity::Problem).map(|it| it.text());
        panic!("C9: the remedies do not end {:?}", Vec::from_iter(problems));
    }

    fn come_to_rest(&mut self) {
        let (deadline, mut busy_at) = (self.world.now + CONVERGENCE_S_MAX, self.world.now);
        while self.world.now < busy_at + REST_S {
            assert!(self.world.now < deadline, "C5: the cluster does not come to rest");
            let before = (self.world.applied_index, self.world.counters.get("bytes copied"));
            self.step(if self.world.now == busy_at { LONG_STEP_S } else { IDLE_STEP_S });
            if before != (self.world.applied_index, self.world.counters.get("bytes copied")) {
                busy_at = self.world.now;
            }
        }
    }

    fn step(&mut self, seconds: u64) {
        let Self { world, controller, oracle } = self;
        world.advance(seconds);
        controller.step(world, oracle);
        for finished in logs::step(world, seconds) {
            oracle.move_finished(world, &finished);
        }
        oracle.check(world);
    }
}
