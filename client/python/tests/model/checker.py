"""The oracle: checks the history of a run whose queue is drained."""

from itertools import pairwise

from .history import SCRIPTED, Attempt, History
from .scenario import Scenario


class Violation(Exception):
    """The worker has broken a guarantee."""


class Disturbance(Exception):
    """A lock or a time limit has expired outside the script. A busy machine can cause that too."""


def check(scenario: Scenario, history: History) -> None:
    """Raises a `Disturbance` only if there is no `Violation`."""
    for index, attempt in enumerate(history.attempts):
        _check_start(scenario, history, attempt, history.attempts[:index])
    disturbances = []
    latest: dict[object, Attempt] = {}
    for number in range(len(scenario.tasks)):
        attempts, reasons = history.attempts_of(number), history.reasons_of(number)
        _require(len(reasons) <= 1, number, "has several dead letters")
        is_accounted_for = bool(reasons) or history.has_succeeded(number)
        _require(is_accounted_for, number, "was acknowledged without a successful handler")
        try:
            _check_script(scenario, history, number)
        except Disturbance as disturbance:
            disturbances.append(disturbance)
            continue
        lane = lane_of(scenario, history, number)
        if previous := latest.get(lane):
            is_in_order = _follows(attempts[0], previous)
            _require(is_in_order, number, f"overtook job {previous.task.number}")
        latest[lane] = attempts[-1]
    if disturbances:
        raise disturbances[0]


def lane_of(scenario: Scenario, history: History, number: int) -> object:
    """Returns a value that is equal for the jobs that must run in order."""
    key, (partition, _) = scenario.tasks[number].key, history.positions[number]
    return {"none": number, "key": key, "partition": partition}[scenario.order]


def _check_start(
    scenario: Scenario, history: History, attempt: Attempt, earlier: list[Attempt]
) -> None:
    number = attempt.task.number
    task = scenario.tasks[number]
    published = task, task.key.encode(), history.positions[number]
    received = attempt.task, attempt.key, attempt.position
    _require(received == published, number, f"arrived as {received}, not as {published}")
    running = sum(
        it.worker == attempt.worker and it.ended_at > attempt.started_at for it in earlier
    )
    _require(running < scenario.concurrency, number, "exceeded the concurrency")


def _check_script(scenario: Scenario, history: History, number: int) -> None:
    """Checks that each delivery, and the job's end, follow from the attempts before."""
    attempts, reasons = history.attempts_of(number), history.reasons_of(number)
    failures = 0
    for attempt in attempts:
        if attempt.is_aborted and not _outlasts_its_job(attempt):
            raise Disturbance(f"job {number} was aborted in the step {attempt.step}")
        if attempt.delivery_count > failures + 1:
            raise Disturbance(f"job {number} lost a delivery that no handler failed")
        _require(attempt.delivery_count == failures + 1, number, "has an uncounted failure")
        failures += attempt.outcome == "failed"

    is_exhausted = failures >= scenario.max_deliveries
    is_last_aborted = is_exhausted and _outlasts_its_job(attempts[-1])
    if reasons and SCRIPTED not in reasons[0] and not is_last_aborted:
        raise Disturbance(f"job {number} became a dead letter: {reasons[0]}")
    for previous, attempt in pairwise(attempts):
        may_repeat = previous.outcome in ("failed", "postponed")
        _require(may_repeat, number, f"ran again after it {previous.outcome}")
        if not _follows(attempt, previous):
            problem = Disturbance if attempt.delivery_count > previous.delivery_count else Violation
            raise problem(f"job {number} ran twice at once, and no lost lock was reported")
    if attempts[-1].delivery_count > scenario.max_deliveries:
        # The broker takes a late failure for a crash, which earns extra deliveries.
        problem = Disturbance if history.has_late_outcome else Violation
        raise problem(f"job {number} exceeded max_deliveries")
    is_dead = is_exhausted or attempts[-1].outcome == "rejected"
    _require(bool(reasons) == is_dead, number, f"has the wrong dead letters: {reasons}")


def _outlasts_its_job(attempt: Attempt) -> bool:
    return attempt.step in ("hang", "overrun") and attempt.outcome == "failed"


def _follows(attempt: Attempt, previous: Attempt) -> bool:
    return previous.is_aborted or previous.ended_at <= attempt.started_at


def _require(holds: bool, number: int, violation: str) -> None:
    if not holds:
        raise Violation(f"job {number} {violation}")
