"""The data of a small shop, which gives every page of the console something to show."""

import functools
import json
import random

from test_support import (
    add_user,
    cli,
    create_topic,
    dead_letter,
    on_every_node,
    publish,
    publish_avro,
    register_avro,
)

PAGES = [
    "/",
    "/attention",
    "/topics",
    "/new-topic",
    "/topics/orders",
    "/topics/orders?columns=status,total,customer.name,items.*.sku",
    "/topics/orders/activity",
    "/topics/orders?search=json.total>100",
    "/topics/orders?search=json.total>",
    "/topics/orders/0/0",
    "/topics/orders/publish",
    "/topics/orders/schedule",
    "/new-schedule",
    "/topics/orders/groups",
    "/topics/orders/queues",
    "/topics/orders/schedules",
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
    "/new-queue",
    "/queues/charges",
    "/queues/charges/messages",
    "/queues/charges/dead-letters",
    "/queues/charges/dead-letters/confirm?action=redrive&all=true",
    "/queues/charges/settings",
    "/queues/charges/purge",
    "/queues/charges/delete",
    "/schedules",
    "/schedule?id=renewal",
    "/schemas",
    "/schemas/subject?name=vouchers-value",
    "/schemas/diff?name=vouchers-value&from=1&to=2",
    "/schemas/register?name=vouchers-value&version=1",
    "/schemas/settings?name=vouchers-value",
    "/schemas/delete?name=vouchers-value",
    "/topics/vouchers",
    "/topics/vouchers/publish",
    "/topics/vouchers/schemas",
    "/topics/vouchers/0/0",
    "/topics/vouchers/0/1",
    "/transactions",
    "/transactions/billing-1",
    "/transactions/billing-1/abort",
    "/clients",
    "/nodes/2/configuration",
    "/nodes?without=1",
    "/nodes/1/drain",
    "/rebalance",
    "/mirrors",
    "/quotas",
    "/quotas/edit",
    "/users",
    "/users/anna",
    "/nothing",
]
CUSTOMERS = [("Ada Okafor", "NG"), ("Jonas Weiß", "DE"), ("Mei Tanaka", "JP"), ("Lucía Romero", "ES"), ("Sam Reid", "CA")]
PRICES = {"sencha-100g": 12.5, "assam-250g": 18.9, "teapot-iron": 84.0, "cup-set": 36.5}


def order(number):
    """Returns an event as `produce --input json` reads it."""
    rng = random.Random(number)
    customer = rng.randrange(100, 400)
    name, country = CUSTOMERS[customer % len(CUSTOMERS)]
    items = [{"sku": sku, "quantity": rng.randint(1, 3)} for sku in rng.sample(list(PRICES), rng.randint(1, 2))]
    value = {
        "order": 48_000 + number,
        "status": rng.choice(["placed", "paid", "paid", "shipped", "refunded"]),
        "total": round(sum(PRICES[it["sku"]] * it["quantity"] for it in items), 2),
        "customer": {"name": name, "country": country},
        "items": items,
    }
    return {"key": f"customer-{customer}", "value": json.dumps(value, ensure_ascii=False)}


@functools.cache
def create_shop():
    create_topic("orders", partitions=3)
    publish("orders", map(order, range(200)), "--input", "json", "-Hsource=web")
    publish("orders", map(order, range(200, 203)), "--input", "json", "--delay", "7d", "--id", "renewal")
    create_topic("bills")
    create_topic("billing.dead-letter")
    dead_letter("billing", "orders", order(0)["value"])
    cli("consume", "orders", "-g", "billing", "-n", "100")
    cli("queue", "create", "charges", "--topic", "orders")
    cli("consume", "--queue", "charges", "-n", "4", "--reject")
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
