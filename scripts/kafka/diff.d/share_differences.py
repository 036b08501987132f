"""Where Highwater responds to a share group request otherwise than Kafka, and why."""

from transaction_compare import Intended

INTENDED = [
    Intended(
        "DeleteShareGroupOffsets again.*.topic_id",
        kafka=(None,),
        highwater=("topic",),
        reason="a topic's ID is reported beside an error too",
    ),
    Intended(
        "ShareFetch of about [13], after [1-4] deliveries.*.acquired_records",
        kafka=(),
        highwater=(),
        reason="a redelivery is rounded up to a stored batch, not to the records that were first acquired together",
        changes_state=True,
    ),
    Intended(
        "ShareFetch of *, after [34] deliveries.*.acquired_records",
        kafka=(),
        highwater=(),
        reason="Kafka halves the fourth delivery and isolates the fifth; Highwater starts the fourth with one record",
        changes_state=True,
    ),
    Intended(
        "ShareFetch during a last delivery, *.responses",
        kafka=(),
        highwater=([],),
        reason="a member that holds a record's last delivery gets no other, whose failure could use that delivery up",
        changes_state=True,
    ),
]
