"""Sends the same random share group requests to a Kafka and a Highwater node, and compares the responses.

    shares.py KAFKA_CLIENTS_JAR KAFKA HIGHWATER FIRST_SEED..END_SEED

KAFKA is an address, whose responses are also saved in the file SAVED_ANSWERS, or such a file.
"""

import sys

from sequences import compare_sequences
from share_differences import INTENDED
from share_sequence import Sequence
from share_wire import load_schemas

if __name__ == "__main__":
    clients_jar, kafka, highwater, seeds = sys.argv[1:]
    load_schemas(clients_jar)
    sys.exit(compare_sequences("share group", lambda *it: Sequence(*it).run(), INTENDED, kafka, highwater, seeds))
