"""Finding, reading, following and returning events."""

import json
from datetime import UTC, datetime, timedelta

from playwright.sync_api import expect
from test_support import (
    BrowserTest,
    cli,
    click,
    create_topic,
    dead_letter,
    eventually_shows,
    field,
    open_transaction,
    publish,
    publish_avro,
    register_avro,
    shows,
)

FLIGHTS = [
    {"to": "HNL", "delay": 1301},
    {"to": "IAH", "delay": None},
    {"to": "MIA", "delay": 300},
    {"to": "ORD", "delay": 45},
]


def values(page):
    return page.locator("table.events td.value")


def search(page, text):
    field(page, "Search").fill(text)
    with page.expect_navigation():
        click(page, "Show")


class Events(BrowserTest):
    @classmethod
    def setUpClass(cls):
        create_topic("flights", values=FLIGHTS)

    def test_search_is_typed_and_highlights_its_match(self):
        page = self.open("/topics/flights")
        for query, found in [
            ("json.delay>=300", ["MIA", "HNL"]),
            ("json.to!=HNL json.delay<100", ["ORD"]),
            ('"to": "IAH"', ["IAH"]),
        ]:
            search(page, query)
            expect(values(page)).to_contain_text(found)
            expect(values(page)).to_have_count(len(found))
        expect(page.locator("table.events mark").first).to_contain_text("IAH")
        search(page, "json.delay>")
        expect(field(page, "Search")).to_have_attribute("aria-invalid", "true")

    def test_avro_is_searched_and_its_chosen_fields_are_followed_live(self):
        create_topic("coupons")
        schema_id = register_avro("coupons-value", [{"name": "item", "type": "string"}, {"name": "cents", "type": "int"}])
        publish_avro("coupons", schema_id, [b"\x06tea\x64", b"\x06cup\x02"])
        page = self.open("/topics/coupons")
        page.get_by_text("Columns").click()
        field(page, "cents").check()
        field(page, "item").check()
        click(page, "Apply")
        cells = page.locator("td.chosen")
        expect(cells).to_have_text(["1", "cup", "50", "tea"])
        search(page, "json.cents>10")
        expect(cells).to_have_text(["50", "tea"])
        click(page, "Show new events live")
        publish_avro("coupons", schema_id, [b"\x06pot\x28"])
        expect(cells).to_have_text(["20", "pot", "50", "tea"])

    def test_events_fill_a_laptop_and_come_first_on_a_phone(self):
        create_topic("readings", partitions=2, values=[{"note": "long " * 100}] * 20)
        page = self.open("/topics/readings", viewport={"width": 1366, "height": 768})
        expect(values(page).nth(14)).to_be_in_viewport()
        page.set_viewport_size({"width": 390, "height": 844})
        self.assertLess(page.locator("table.events").bounding_box()["y"], 844 / 3)
        field(page, "Options").check()
        expect(field(page, "Offset or time")).to_be_visible()
        click(page, "Menu")
        click(page, "Nodes")
        expect(page.locator("h1")).to_have_text("Nodes")

    def test_live_view_names_the_transaction_that_it_waits_for(self):
        create_topic("deposits")
        page = self.open("/topics/deposits")
        click(page, "Show new events live")
        with open_transaction("teller-1", "deposits"):
            expect(page.locator("#held-back")).to_contain_text("teller-1")
        expect(values(page)).to_have_text(["pending"])
        expect(page.locator("#held-back")).to_have_text("")

    def test_typed_offset_and_local_time_are_honoured(self):
        create_topic("meters")
        for hour in (10, 11, 12):
            event = {"value": f"at-{hour}", "timestamp_ms": 4_102_444_800_000 + hour * 3_600_000}
            publish("meters", [event], "--input", "json")
        page = self.open("/topics/meters", timezone_id="Asia/Tokyo")
        for typed, first in [("2", "at-12"), ("2100-01-01 20:00", "at-11")]:
            field(page, "Offset or time").fill(typed)
            search(page, "")
            expect(values(page).first).to_have_text(first)
        time = page.locator("table.events time").first
        expect(time).to_have_text("2100-01-01 20:00:00")
        field(page, "Time zone").select_option("UTC")
        expect(time).to_have_text("2100-01-01 11:00:00")

    def test_row_opens_in_place_as_json_text_or_hex(self):
        page = self.open("/topics/flights")
        values(page).first.click()
        details = page.locator("tr.details")
        expect(details).to_contain_text('"delay": 45')
        details.get_by_label("Hex").last.check()
        expect(details.locator("[data-format=Hex]").last).to_contain_text("7b 22 74 6f")
        expect(details.locator("[data-format=JSON]").last).to_be_hidden()
        self.assertTrue(page.url.endswith("/topics/flights"))

    def test_results_are_downloaded(self):
        page = self.open("/topics/flights?search=json.delay>100")
        with page.expect_download() as download:
            click(page, "NDJSON")
        lines = download.value.path().read_text().splitlines()
        self.assertEqual([json.loads(line)["offset"] for line in lines], [0, 2])

    def test_live_view_is_filtered_and_a_pause_skips_nothing(self):
        create_topic("payments", partitions=2)
        page = self.open("/topics/payments?search=refund")
        click(page, "Show new events live")
        publish("payments", ["charge 1", "<b>refund</b> 2"])
        expect(values(page)).to_have_text(["<b>refund</b> 2"])
        click(page, "Pause")
        publish("payments", ["refund 3", "charge 4", "refund 5"], partition=1)
        click(page, "Resume")
        expect(values(page)).to_have_text(["refund 5", "refund 3", "<b>refund</b> 2"])

    def test_json_event_is_published(self):
        create_topic("notes")
        page = self.open("/topics/notes")
        click(page, "Publish an event")
        field(page, "Value").fill('{"note": "hello"}')
        field(page, "Headers").fill("no colon")
        click(page, "Publish")
        expect(field(page, "Headers")).to_have_attribute("aria-invalid", "true")
        field(page, "Headers").fill("source: test")
        with page.expect_navigation():
            page.get_by_role("button", name="Publish", exact=True).dblclick()
        self.assertEqual(cli("consume", "notes", "-o", "start"), '{"note": "hello"}\n')

    def test_tombstone_is_published_and_another_is_scheduled(self) -> None:
        create_topic("profiles")
        page = self.open("/topics/profiles/publish")
        page.get_by_label("Tombstone").check()
        click(page, "Publish")
        expect(field(page, "Key")).to_have_attribute("aria-invalid", "true")
        field(page, "Key").fill("customer-7")
        click(page, "Publish")
        shows(page, "Event published")
        self.assertIsNone(json.loads(cli("consume", "profiles", "-o", "start", "-o", "json"))["value"])

        day = datetime.now(UTC).date() + timedelta(days=30)
        page = self.open("/schedules", timezone_id="Asia/Tokyo")
        click(page, "Schedule an event")
        page.wait_for_url("**/new-schedule*")
        field(page, "Topic").fill("profiles")
        click(page, "Continue")
        field(page, "Or at a time").fill(f"{day} 18:00")
        field(page, "Key").fill("customer-8")
        page.get_by_label("Tombstone").check()
        click(page, "Schedule")
        expect(page.locator("#schedules time")).to_have_attribute("datetime", f"{day}T09:00:00Z")

    def test_selected_dead_letter_returns_to_its_partition(self):
        create_topic("refunds", partitions=3)
        create_topic("ledger.dead-letter")
        for value in ("first", "second"):
            dead_letter("ledger", "refunds", value, partition=2)
        page = self.open("/attention")
        page.locator("main a[href^='/topics/ledger.dead-letter']").click()
        eventually_shows(page, "Waiting 2")
        page.get_by_role("row", name="second").get_by_role("checkbox").check()
        click(page, "Redrive 1 selected")
        self.assertEqual(cli("consume", "refunds", "-o", "start"), "")
        click(page, "Redrive 1 dead letter")
        shows(page, "Waiting 1")
        shows(page, "Redriven 1")
        self.assertEqual(cli("consume", "refunds", "-o", "start", "-f", "%p %v"), "2 second")
