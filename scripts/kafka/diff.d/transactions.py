"""Sends the same random transactional requests to a Kafka and a Highwater node, and compares the responses.

    transactions.py KAFKA HIGHWATER FIRST_SEED..END_SEED

KAFKA is an address, whose responses are also saved in the file SAVED_ANSWERS, or such a file.
"""

import sys

from sequences import compare_sequences
from transaction_differences import INTENDED
from transaction_sequence import Sequence

if __name__ == "__main__":
    kafka, highwater, seeds = sys.argv[1:]
    sys.exit(compare_sequences("transaction", lambda *it: Sequence(*it).run(), INTENDED, kafka, highwater, seeds))
