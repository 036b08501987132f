"""Where Highwater responds to a share group request otherwise than Kafka, and why."""

from transaction_compare import Intended

INTENDED: list[Intended] = []
