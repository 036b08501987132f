"""Takes pictures of every page while the shop has traffic, including those of the manual."""

import itertools
import json
import math
import os
import re
import subprocess
import threading
import time
import unittest
from pathlib import Path

from test_shop import PAGES, create_shop, order
from test_support import (
    SERVERS,
    BrowserTest,
    authorization,
    cli,
    create_topic,
    open_transaction,
)

GUIDES = Path(__file__).parents[3] / "docs/guides"
MANUAL = {
    "console": "/",
    "search": "/topics/orders?search=json.total>=100&columns=status,total,customer.name,items.*.sku",
    "topic": "/topics/orders/activity",
    "queue": "/queues/charges",
}
TRAFFIC_S = int(os.environ.get("TRAFFIC_S", "200"))
DEVICES = {"desktop": {"width": 1440, "height": 900}, "phone": {"width": 390, "height": 844}}


@unittest.skipUnless("SCREENSHOTS" in os.environ, "run scripts/http/console-pages --screenshots FOLDER")
class Screenshots(BrowserTest):
    def test_every_page_is_saved(self):
        create_shop()
        cli("group", "reset-offsets", "billing", "--topic", "orders", "--to", "start", "--execute")
        create_topic("page-views", partitions=3)
        cli("queue", "create", "packing", "--topic", "orders", "--order", "key")
        self.produce("orders", 40, order)
        self.produce("page-views", 300, lambda number: {"value": json.dumps({"path": f"/teas/{number % 90}"})})
        self.start("consume", "page-views", "-g", "analytics")
        self.start("consume", "orders", "-g", "search-index")
        # The charts need a history. The worker starts late, so that they show a backlog.
        time.sleep(TRAFFIC_S / 2)
        self.start("consume", "--queue", "charges", "--follow")
        time.sleep(TRAFFIC_S / 2)
        page = self.open("/", viewport=DEVICES["desktop"])
        for name, path in MANUAL.items():
            self.assertEqual(page.goto(path).status, 200, path)
            page.screenshot(path=GUIDES / f"{name}.png")
        with open_transaction("billing-1", "bills"):
            for path in PAGES:
                self.save(page, path)
        self.doCleanups()
        with authorization():
            self.save(self.open("/login"), "/login")

    def save(self, page, path):
        for device, size in DEVICES.items():
            page.set_viewport_size(size)
            self.assertLess(page.goto(path).status, 500, path)
            for scheme in ("light", "dark"):
                page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
                name = re.sub(r"\W+", "-", f"{device}-{scheme}{path}")
                page.screenshot(path=f"{os.environ['SCREENSHOTS']}/{name}.png", full_page=True)

    def start(self, *arguments):
        """Runs broker-cli until the test's cleanup."""
        command = [os.environ["BROKER_CLI"], "--server", SERVERS, "--timeout", "2m", *arguments]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)
        self.addCleanup(process.communicate)
        self.addCleanup(process.terminate)
        return process

    def produce(self, topic, events_per_s, event):
        """Publishes `event(number)` at a rate that swings around `events_per_s`."""
        producer, done = self.start("produce", topic, "--input", "json"), threading.Event()

        def feed():
            numbers = itertools.count(1000)
            while not done.wait(1):
                swing = 0.3 * math.sin(time.monotonic() / 25) + 0.1 * math.sin(time.monotonic() / 7)
                batch = itertools.islice(numbers, round(events_per_s * (1 + swing)))
                print(*(json.dumps(event(it)) for it in batch), sep="\n", file=producer.stdin, flush=True)

        feeder = threading.Thread(target=feed)
        feeder.start()
        self.addCleanup(feeder.join)
        self.addCleanup(done.set)
