"""Checks every page for accessibility, and that it fits its window."""

import os
import re

from axe_playwright_python.sync_playwright import Axe
from test_support import (
    BrowserTest,
    add_user,
    authorization,
    cli,
    create_topic,
    dead_letter,
    on_every_node,
    open_transaction,
    publish_avro,
    register_avro,
)

PAGES = [
    "/",
    "/topics",
    "/new-topic",
    "/topics/orders",
    "/topics/orders?search=json.total>100",
    "/topics/orders?search=json.total>",
    "/topics/orders/0/0",
    "/topics/orders/publish",
    "/topics/orders/groups",
    "/topics/orders/schemas",
    "/topics/orders/partitions",
    "/topics/orders/settings",
    "/topics/orders/retention?retention=1s",
    "/topics/orders/delete",
    "/topics/billing.dead-letter",
    "/topics/billing.dead-letter/0/0",
    "/topics/billing.dead-letter/return?letter=0:0",
    "/groups",
    "/groups/billing",
    "/groups/billing/reset?topic=orders&to=start",
    "/groups/billing/delete",
    "/queues",
    "/queues/charges",
    "/schemas",
    "/schemas/subject?name=vouchers-value",
    "/schemas/diff?name=vouchers-value&from=1&to=2",
    "/topics/vouchers",
    "/topics/vouchers/schemas",
    "/topics/vouchers/0/0",
    "/topics/vouchers/0/1",
    "/transactions",
    "/transactions/billing-1",
    "/transactions/billing-1/abort",
    "/clients",
    "/nodes?without=1",
    "/rebalance",
    "/quotas",
    "/quotas/edit",
    "/users",
    "/users/anna",
    "/nothing",
]
WIDTHS = {"desktop": 1280, "phone": 320}


class Pages(BrowserTest):
    def test_every_page_is_accessible_and_fits_its_window(self):
        orders = [{"order": it, "customer": f"customer-{it % 17}", "total": it * 7 % 500} for it in range(200)]
        create_topic("orders", partitions=3, values=orders)
        create_topic("bills")
        create_topic("billing.dead-letter")
        dead_letter("billing", "orders", orders[0])
        cli("consume", "orders", "-g", "billing", "-n", "100")
        cli("queue", "create", "charges", "--topic", "orders")
        cli("consume", "--queue", "charges", "-n", "3", "--retry-after", "1h")
        create_topic("vouchers")
        item = {"name": "item", "type": "string"}
        schema_id = register_avro("vouchers-value", [item, {"name": "cents", "type": "int"}])
        register_avro("vouchers-value", [item, {"name": "cents", "type": "long"}])
        publish_avro("vouchers", schema_id, [b"\x06tea\x64", b"\x7etruncated"])
        add_user("anna", "consume topic orders")
        cli("quota", "set", "anna", "requests_per_s=100")
        for path in ("/groups/billing", "/queues/charges", "/users/anna"):
            on_every_node(path)
        page = self.open("/")
        # A hidden page does not refresh itself, so it stays as it is during a check.
        page.add_init_script("Object.defineProperty(document, 'hidden', { value: true })")
        with open_transaction("billing-1", "bills"):
            for path in PAGES:
                self.check(page, path, 404 if path == "/nothing" else 400 if path.endswith(">") else 200)
        with authorization():
            self.check(page, "/login", 200)

    def check(self, page, path, status):
        self.assertEqual(page.goto(path).status, status, path)
        for device, width in WIDTHS.items():
            page.set_viewport_size({"width": width, "height": 900})
            for scheme in ("light", "dark"):
                page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
                with self.subTest(path=path, device=device, scheme=scheme):
                    if folder := os.environ.get("SCREENSHOTS"):
                        name = re.sub(r"\W+", "-", f"{device}-{scheme}{path}")
                        page.screenshot(path=f"{folder}/{name}.png", full_page=True)
                    # axe-core is slow, and two runs cover both layouts and both sets of colours.
                    if (device, scheme) in (("desktop", "light"), ("phone", "dark")):
                        self.assertEqual(violations(page), [])
                    self.assertLessEqual(page.evaluate("document.documentElement.scrollWidth"), width)


def violations(page):
    found = Axe().run(page).response["violations"]
    return [(it["id"], [node["target"] for node in it["nodes"][:3]]) for it in found]
