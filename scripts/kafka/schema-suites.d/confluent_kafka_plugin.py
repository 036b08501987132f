"""A pytest plugin that replaces trivup, which downloads and starts clusters.

The suite's fixtures import it, but do not use it with BROKERS.
"""

import sys
from unittest.mock import Mock

sys.modules["trivup.clusters.KafkaCluster"] = Mock()
