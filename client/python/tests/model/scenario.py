"""What a run of the model does, and how a seed selects it."""

from dataclasses import dataclass
from random import Random
from typing import Literal

import highwater_client as hw

# Durations, in locks. A slow handler that waits for all blocking ones stays below the time limit.
SLOW, BLOCK, TIME_LIMIT, OVERRUN, SHUTDOWN_TIMEOUT, LOCK_MAX = 1.2, 0.4, 3.5, 4, 4, 6
BLOCKING_JOBS = 4
# One seed in this many hangs every slot, which the worker reports after 30 s.
STUCK_INTERVAL = 50


@hw.event("task", key="key")
@dataclass
class Task:
    number: int
    key: str
    id: int
    text: str


@dataclass
class Scenario:
    lock_s: float
    has_lock_max: bool
    order: Literal["none", "key", "partition"]
    max_deliveries: int
    partitions: int
    handlers: Literal["Worker", "AsyncWorker", "AsyncWorker with threads"]
    concurrency: int
    prefetch: int
    has_time_limit: bool
    is_stuck: bool
    # The numbers of started handlers at which the worker is replaced.
    restarts: list[int]
    # Whether the next worker starts while the previous one is stopping.
    is_rolling: bool
    tasks: list[Task]
    # For each task, what its handler does each time. The last step repeats.
    scripts: list[list[str]]

    @property
    def limits_hangs(self) -> bool:
        """Whether a job whose handler hangs is delivered again."""
        return self.has_time_limit or self.has_lock_max


def generate(seed: int) -> Scenario:
    random = Random(seed)
    count = random.randint(20, 40)
    scenario = Scenario(
        lock_s=random.choice([0.5, 0.7]),
        has_lock_max=random.random() < 0.5,
        order=random.choice(["none", "none", "key", "partition"]),
        max_deliveries=random.choice([2, 3, 5]),
        partitions=random.randint(1, 3),
        handlers=random.choice(["Worker", "AsyncWorker", "AsyncWorker with threads"]),
        concurrency=random.choice([1, 2, 4, 4, 10]),
        prefetch=random.choice([0, 5, 100]),
        has_time_limit=random.random() < 0.4,
        is_stuck=seed % STUCK_INTERVAL == STUCK_INTERVAL - 1,
        restarts=sorted(random.sample(range(1, count), random.choice([0, 0, 1, 2]))),
        is_rolling=random.random() < 0.5,
        tasks=[_task(random, number) for number in range(count)],
        scripts=[_script(random) for _ in range(count)],
    )
    scripts = scenario.scripts
    if scenario.is_stuck:
        scenario.has_lock_max |= not scenario.has_time_limit
        scenario.order, scenario.max_deliveries, scenario.restarts = "none", 10, []
        for script in random.sample(scripts, scenario.concurrency):
            script.insert(0, "hang")
        return scenario

    for step in "slow", "slow", "fork":
        random.choice(scripts)[-1] = step
    if random.random() < 0.4:
        # Adjacent jobs run together, so that their blocks add up to more than the slow one's lock.
        first = random.randrange(count - BLOCKING_JOBS)
        for index, step in enumerate(["slow"] + ["block"] * BLOCKING_JOBS):
            scripts[first + index] = [step]
    if scenario.has_time_limit:
        random.choice(scripts).insert(0, "overrun")
    # One slot stays free. A job that hangs twice has lost two workers, and must run alone.
    hanging = random.sample(scripts, 2)
    for _ in range(random.randint(0, min(scenario.concurrency - 1, 3))):
        random.choice(hanging).insert(0, "hang")
    return scenario


def _task(random: Random, number: int) -> Task:
    text = "".join(random.choices('a"\\\n\0é😀', k=random.randint(0, 20)))
    return Task(number, f"key-{random.randrange(6)}", random.getrandbits(63), text)


def _script(random: Random) -> list[str]:
    steps = random.choices(["raise", "retry", "postpone"], k=random.choice([0, 0, 0, 1, 2, 4]))
    return steps + random.choices(["succeed", "reject", "raise"], [8, 1, 1])
