"""Runs the workload for `combined-load.sh`.

    python -m combined CLI FOLDER PROMTOOL SEED RATE DEADLINE_S

Each line of input names a method of `Workload` and its arguments. The response is the line `done`;
after a failure, the process exits instead.
"""

import atexit
import logging
import os
import signal
import sys
from pathlib import Path

from .clients import Cluster, RequestFailed
from .workload import Workload

logger = logging.getLogger(__name__)


def main() -> None:
    cli, folder, promtool = map(Path, sys.argv[1:4])
    seed, rate, deadline_s = map(int, sys.argv[4:])
    logging.basicConfig(
        filename=folder / "workload.log",
        level=logging.INFO,
        format="%(asctime)s %(message)s",
    )
    workload = Workload(Cluster(cli, folder), promtool, seed, rate, deadline_s)
    for line in sys.stdin:
        logger.info("command: %s", line.strip())
        command, *arguments = line.split()
        try:
            getattr(workload, command)(*arguments)
        except RequestFailed as error:
            sys.exit(f"  {error}")
        print("done", flush=True)


if __name__ == "__main__":
    # The clients join this process group, so that none of them outlives the workload.
    os.setpgid(0, 0)
    atexit.register(os.killpg, 0, signal.SIGTERM)
    main()
