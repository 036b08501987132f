"""Where Highwater responds to a transactional request otherwise than Kafka, and why."""

from scenario_compare import ABSENT
from transaction_compare import Intended

INTENDED = [
    Intended(
        "Produce *.log_start_offset",
        kafka=(-1,),
        highwater=(0,),
        reason="it is reported beside an error too, where clients ignore it",
    ),
    Intended(
        "DescribeTransactions v0 *.transaction_start_time_ms",
        kafka=("set",),
        highwater=(-1,),
        reason="an idle ID keeps nothing of its last transaction but the outcome, so that it stays small",
    ),
    Intended(
        "OffsetFetch v7 stable, all.topics*",
        kafka=([], ABSENT),
        highwater=(),
        reason="a partition whose first offset is pending is listed as unstable; Kafka omits it",
    ),
    Intended(
        "EndTxn v5 commit, timed out.error_code",
        kafka=(48,),
        highwater=(90,),
        reason="both protocol versions report a commit after the timeout as fenced",
    ),
    Intended(
        "EndTxn v[0-4] *, just ended epoch, Complete*.error_code",
        kafka=(47, 90),
        highwater=(0, 48),
        reason="Flink retries a commit of version 5 as version 4, and takes being fenced for a loss of data",
    ),
    Intended(
        "InitProducerId * bump, just ended epoch, Complete*.state_afterwards",
        kafka=("Empty",),
        highwater=("CompleteCommit", "CompleteAbort"),
        reason="the outcome is kept for as long as its EndTxn may be retried",
        changes_state=True,
    ),
    Intended(
        "InitProducerId * bump, *, Ongoing.state_afterwards",
        kafka=("CompleteAbort",),
        highwater=("Ongoing",),
        reason="a fenced producer must not abort its successor's transaction; Kafka aborts it, then rejects the request",
        changes_state=True,
    ),
    *(
        Intended(
            f"InitProducerId * bump, previous epoch, {state}.error_code",
            kafka=(0,),
            highwater=(47, 90),
            reason="once the new epoch has started a transaction, a request with the previous one is not a retry",
            changes_state=True,
        )
        for state in ("Ongoing", "Complete*")
    ),
    Intended(
        "Produce * first gap, current epoch, *.error_code",
        kafka=(0,),
        highwater=(45,),
        reason="a producer's first batch in a partition must have sequence number 0 (ADR 28)",
        changes_state=True,
    ),
    *(
        Intended(
            f"Produce * {kind}, current epoch, *.error_code",
            kafka=(45,),
            highwater=(0,),
            reason="Kafka rejects the right sequence number after it has seen a duplicate or a batch of a future epoch",
            changes_state=True,
        )
        for kind in ("next", "without adding")
    ),
    Intended(
        "Produce * retry, current epoch, *.error_code",
        kafka=(0,),
        highwater=(59,),
        reason="a batch is never a duplicate of one from an earlier transaction; Kafka acknowledges and drops it",
    ),
    Intended(
        "* without adding, current epoch, *.error_code",
        kafka=(120,),
        highwater=(48,),
        reason="Kafka sometimes returns TRANSACTION_ABORTABLE to a request version that does not know it",
    ),
    *(
        Intended(
            f"{request} *without adding, current epoch, *.error_code",
            kafka=(48,),
            highwater=(120,),
            reason="Kafka verifies concurrent requests together, and chooses this code by the version of one of them",
        )
        for request in ("Produce v11", "TxnOffsetCommit v4")
    ),
]
