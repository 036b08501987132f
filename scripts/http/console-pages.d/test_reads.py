"""Reading beside an open transaction, and the charts of a group."""

import re

from playwright.sync_api import expect
from test_support import (
    CONSOLES,
    BrowserTest,
    cli,
    click,
    create_topic,
    field,
    open_transaction,
    shows,
    until,
)


class Reads(BrowserTest):
    def test_event_published_behind_a_transaction_is_shown_and_links_to_it(self):
        create_topic("credits")
        with open_transaction("credit-run", "credits"):
            until("its event", lambda: "pending" in cli("consume", "credits", "--uncommitted"))
            page = self.open("/topics/credits/publish")
            field(page, "Value").fill("manual")
            page.get_by_role("button", name="Publish", exact=True).click()
            shows(page, "Event published.")
            shows(page, "consumers cannot read it yet")
            click(page, "credit-run")
            expect(page.locator("h1")).to_contain_text("credit-run")

    def test_every_node_charts_the_rate_of_a_group(self):
        create_topic("scans", values=["x"] * 2000)

        def is_charted():
            cli("consume", "scans", "-g", "indexer", "-n", "1")
            page.goto(f"{console}/groups/indexer")
            return re.search(r"Consumed\s+[\d.]*[1-9]", page.locator("#charts").inner_text())

        page = self.open("/groups")
        for console in CONSOLES:
            until(f"a rate on {console}", is_charted)
