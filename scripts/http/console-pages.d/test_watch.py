"""Watching the cluster and diagnosing an outage, on pages that refresh themselves."""

import re

from playwright.sync_api import expect
from test_shop import create_shop
from test_support import (
    CONSOLES,
    BrowserTest,
    cli,
    click,
    create_topic,
    describe,
    eventually_shows,
    publish,
    shows,
    stopped,
)


class Watch(BrowserTest):
    def test_first_page_shows_the_worst_lag_without_a_reload(self):
        page = self.open(CONSOLES[1])
        create_topic("uploads", values=["x"] * 5000)
        cli("consume", "uploads", "-g", "thumbnails", "-n", "1")
        expect(page.locator("#worst-lag tbody tr").first).to_contain_text(re.compile("thumbnails.*4,999"))
        page.locator("#worst-lag").get_by_role("link", name="thumbnails").click()
        shows(page, "Stopped since")

    def test_topic_shows_its_producers_readers_and_schedules_with_charts(self):
        create_shop()
        page = self.open("/topics/orders")
        click(page, "Activity")
        expected = {"producers": "127.0.0.1", "groups": "billing", "queues": "charges", "schedules": "renewal"}
        for section, text in expected.items():
            expect(page.locator(f"#topic-{section}")).to_contain_text(text)
        expect(page.locator(".legend").last).to_contain_text("Group billing 100")
        # A refresh would replace the chart under the pointer.
        page.get_by_text("Show as a table").last.press("Enter")
        canvas = page.locator(".canvas").last
        canvas.hover(position={"x": canvas.bounding_box()["width"] - 2, "y": 20})
        expect(page.locator(".readout")).to_have_attribute("data-text", re.compile(r"now\sGroup billing: \d"))

    def test_rates_cover_the_whole_cluster(self):
        create_topic("metrics", partitions=3)
        # A node that does not lead the partition receives none of its traffic.
        other = describe("metrics")["partitions"][0]["leader"] % 3
        page = self.open(f"{CONSOLES[other]}/topics?q=metrics")
        rate = page.locator("td[data-label=Published]")
        for _ in range(300):
            publish("metrics", ["x"] * 500)
            page.reload()
            if re.fullmatch(r"[1-9].*/s", rate.inner_text()):
                break
        expect(rate).to_have_text(re.compile(r"[1-9].*/s"))
        click(page, "Nodes")
        shows(page, re.compile(r"\d (K|M|G|T)iB"))
        click(page, "Clients")
        eventually_shows(page, "127.0.0.1")

    def test_dead_node_is_one_line_and_degraded_differs_from_down(self):
        create_topic("ledger", partitions=6, values=["x"])
        page = self.open("/")
        health = page.locator("#health")
        expect(health).to_contain_text("The cluster is healthy")
        with stopped(3):
            expect(health.locator(".busy h1")).to_have_text("The cluster is degraded")
            expect(health).to_contain_text(re.compile("Node 3 .* is unreachable since"))
            expect(health).not_to_contain_text("ledger")
            with stopped(2):
                expect(health.locator(".bad h1")).to_have_text("This node reaches no majority of the cluster")
                topic = self.open("/topics/ledger/partitions")
                expect(topic.locator(".facts dd").first).to_have_text("unknown")
        expect(health).to_contain_text("The cluster is healthy")
