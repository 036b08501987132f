"""Measures the latency of durable writes without a broker.

    bare_disk.py FILE SECONDS

Records of 1 KiB are due at 2,000 per second. Each write and fdatasync covers all records that are
due. Prints p50 and p99 in microseconds, from each record's due time, and removes FILE.
"""

import os
import sys
import time

RATE = 2_000
RECORD = bytes(1024)


def measure(file: int, count: int) -> list[float]:
    # Blocks that already hold data are the cheapest to sync.
    for index in range(count):
        os.pwrite(file, RECORD, index * len(RECORD))
    os.fsync(file)
    latencies: list[float] = []
    start = time.monotonic()
    while (done := len(latencies)) < count:
        time.sleep(max(0.0, start + done / RATE - time.monotonic()))
        due = min(count, max(done + 1, int((time.monotonic() - start) * RATE) + 1))
        os.pwrite(file, RECORD * (due - done), done * len(RECORD))
        os.fdatasync(file)
        elapsed = time.monotonic() - start
        latencies.extend(elapsed - index / RATE for index in range(done, due))
    return sorted(latencies)


def main() -> None:
    path, seconds = sys.argv[1], int(sys.argv[2])
    with open(path, "xb") as file:
        latencies = measure(file.fileno(), seconds * RATE)
    os.remove(path)
    print(*(round(latencies[int(len(latencies) * share)] * 1e6) for share in (0.5, 0.99)))


if __name__ == "__main__":
    main()
