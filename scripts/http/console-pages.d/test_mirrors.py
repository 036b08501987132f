"""A mirror's life in the console. Its source is node 4, which is a cluster of its own."""

import os

from test_pages import check, stop_refreshing
from test_support import (
    BrowserTest,
    cli,
    click,
    field,
    on_every_node,
    publish,
    shows,
    stopped,
)

SOURCE = os.environ["MIRROR_SOURCE"]


class Mirrors(BrowserTest):
    def test_mirror_is_created_and_failed_over(self) -> None:
        cli("topic", "create", "depot.parcels", "--partitions", "1", server=SOURCE)
        cli("produce", "depot.parcels", lines=["a", "b"], server=SOURCE)
        page = self.open("/mirrors")
        field(page, "Topics").fill("depot.*")
        click(page, "Create mirror")
        shows(page, "100%")
        shows(page, " ago")
        on_every_node("/topics/depot.parcels")
        click(page, "depot.parcels")
        shows(page, "This topic is read-only")
        click(page, "old")

        with stopped(4):
            stop_refreshing(page)
            for path in ("/mirrors", "/mirrors/old", "/mirrors/old/failover"):
                check(self, page, path, 200)
            shows(page, "What the source received after")
            click(page, "Fail over mirror")
            shows(page, "Copying has stopped")
        publish("depot.parcels", ["c"])
        self.assertEqual(cli("consume", "depot.parcels"), "a\nb\nc\n")
        click(page, "Delete…")
        click(page, "Delete mirror")
        shows(page, "No mirrors")
