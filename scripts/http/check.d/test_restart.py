"""Follows a topic in Chromium while its broker restarts, directly and through nginx.

scripts/http/check runs this as a coprocess: it performs each line of the output (TERM, KILL or
start), and then writes a line to the input.
"""

import json
import os
import unittest
from urllib.request import urlopen

from playwright.sync_api import expect, sync_playwright

BROKER, PROXY = os.environ["BROKER_URL"], os.environ["PROXY_URL"]
EVENTS = "/v1/topics/restarts/events"
TIMEOUT_MS = 60_000
FOLLOW = """(url) => new Promise((resolve) => {
  const source = new EventSource(url);
  const state = Object.assign(window, { values: [], errors: 0 });
  source.onmessage = ({ data }) => state.values.push(JSON.parse(data).value);
  source.onerror = () => state.errors++;
  source.onopen = () => resolve();
})"""


def post(path, body):
    urlopen(BROKER + path, body.encode(), timeout=60).close()


def control_broker(command):
    print(command, flush=True)
    input()


class Restart(unittest.TestCase):
    def setUp(self):
        playwright = self.enterContext(sync_playwright())
        offline = ["--disable-background-networking", "--disable-component-update", "--disable-sync"]
        browser = playwright.chromium.launch(executable_path=os.environ["CHROMIUM"], args=offline)
        self.addCleanup(browser.close)
        # The console's pages stand in for an application's, which may connect to other origins.
        self.context = browser.new_context(bypass_csp=True)
        self.context.set_default_timeout(TIMEOUT_MS)

    def open(self, url):
        page = self.context.new_page()
        page.goto(url)
        return page

    def test_streams_deliver_each_event_once(self):
        post("/v1/topics", json.dumps({"name": "restarts", "partitions": 3}))
        readers = []
        for site, api in [(BROKER, BROKER), (PROXY, PROXY), (BROKER, PROXY)]:
            readers.append(self.open(f"{site}/new-topic"))
            readers[-1].evaluate(FOLLOW, api + EVENTS)
        console = self.open(f"{PROXY}/topics/restarts")
        console.get_by_role("button", name="live").click()

        published = []
        for signal in [None, "TERM", "KILL"]:
            if signal:
                errors = [page.evaluate("errors") for page in readers]
                control_broker(signal)
                # One error ends the stream, and the next is a failed attempt to reconnect.
                for page, before in zip(readers, errors, strict=True):
                    page.wait_for_function(f"errors >= {before + 2}")
                control_broker("start")
            for partition in range(3):
                published.append(f"order-{len(published)}")
                post(f"{EVENTS}?partition={partition}", published[-1])
            for page in readers:
                page.wait_for_function(f"values.length >= {len(published)}")
                self.assertCountEqual(page.evaluate("values"), published)
            for value in reversed(published):
                expect(console.locator("tr", has_text=value)).to_have_count(1, timeout=TIMEOUT_MS)


if __name__ == "__main__":
    unittest.main()
