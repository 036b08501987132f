from events import OrderPlaced

import highwater_client as hw

with hw.Client() as client:
    client.declare_topic("orders")
    with client.subscribe("orders", filter="type=order.placed.v1") as orders:
        client.publish("orders", OrderPlaced("ann", 1200))
        for record in orders:
            print(record.parse(OrderPlaced))
            break
