"""Managing topics, groups, quotas and the cluster. broker-cli confirms each change."""

from playwright.sync_api import expect
from test_pages import violations
from test_shop import create_shop
from test_support import (
    BrowserTest,
    cli,
    click,
    create_topic,
    describe,
    eventually_shows,
    field,
    on_every_node,
    open_transaction,
    shows,
    until,
)


class Manage(BrowserTest):
    def test_topic_is_created_and_configured_without_javascript(self):
        page = self.open("/topics", java_script_enabled=False)
        click(page, "New topic")
        field(page, "Name").fill("invoices")
        field(page, "Keep events for").fill("30")
        click(page, "Create")
        expect(field(page, "Keep events for")).to_have_accessible_description(
            "'30' is not a valid duration: a number needs a unit, as in 30s, 12h or 30d "
            "With a unit, such as 12h or 30d, or 'unlimited'."
        )
        expect(field(page, "Name")).to_have_value("invoices")
        field(page, "Keep events for").fill("30 days")
        click(page, "Create")
        click(page, "Settings")
        expect(field(page, "Keep events for")).to_have_value("30d")
        field(page, "Largest event").fill("1.5 MiB")
        field(page, "Compression").select_option("zstd")
        click(page, "Save settings")
        shows(page, "The settings were saved.")
        wanted = {"retention.ms": "2592000000", "max.message.bytes": "1572864", "compression.type": "zstd"}
        until("the settings", lambda: wanted.items() <= describe("invoices")["config"].items())

    def test_shorter_retention_shows_what_it_deletes(self):
        create_topic("sessions", values=["a", "b"])
        page = self.open("/topics/sessions/settings")
        field(page, "Keep events for").fill("30s")
        click(page, "Save settings")
        shows(page, "deletes 2 of 2 records")
        click(page, "Go back")
        expect(field(page, "Keep events for")).to_have_value("")
        field(page, "Keep events for").fill("90d")
        click(page, "Save settings")
        until("the retention", lambda: describe("sessions")["config"].get("retention.ms") == "7776000000")

    def test_open_transaction_is_found_and_aborted(self) -> None:
        create_topic("transfers")
        with open_transaction("bank/1", "transfers"):
            page = self.open("/transactions", java_script_enabled=False)
            click(page, "bank/1")
            click(page, "Abort…")
            shows(page, "has written to 1 partition")
            click(page, "Abort transaction")
            shows(page, "The transaction was aborted.")
            until("the outcome", lambda: "complete-abort" in cli("transaction", "describe", "bank/1"))

    def test_schema_versions_are_compared(self):
        create_shop()
        page = self.open("/topics/vouchers/schemas")
        click(page, "vouchers-value")
        click(page, "Changes since version 1")
        expect(page.locator("del")).to_contain_text('"int"')
        expect(page.locator("ins")).to_contain_text('"long"')

    def test_partitions_and_replicas_are_changed(self):
        create_topic("shipments")
        # Other tests stop nodes, and expect every topic to survive that.
        self.addCleanup(cli, "topic", "delete", "shipments")
        page = self.open("/topics/shipments/partitions")
        field(page, "Partitions in total").fill("2")
        click(page, "Add partitions…")
        shows(page, "Partitions cannot be removed again.")
        click(page, "Add partitions")
        field(page, "Replicas of each partition").fill("1")
        click(page, "Change replication…")
        shows(page, "Losing one disk will then lose events.")
        click(page, "Change replication")
        until("one replica each", lambda: [len(it["replicas"]) for it in describe("shipments")["partitions"]] == [1, 1])

    def test_topic_is_trimmed_and_deleted(self):
        create_topic("clicks", values=[str(number) for number in range(10)])
        page = self.open("/topics/clicks/partitions")
        field(page, "Delete the events before").fill("7")
        click(page, "Trim…")
        shows(page, "This deletes 7 events from")
        click(page, "Delete events")
        shows(page, "The events were deleted.")
        self.assertEqual(cli("consume", "clicks", "-o", "start").split(), ["7", "8", "9"])
        click(page, "Settings")
        click(page, "Delete topic…")
        shows(page, "all its events: 3")
        click(page, "Delete topic")
        until("the deletion", lambda: "clicks" not in cli("topic", "list"))

    def test_group_is_reset_and_deleted(self):
        create_topic("mails", values=["a", "b", "c"])
        cli("consume", "mails", "-g", "mailer", "-n", "3")
        on_every_node("/groups/mailer")
        page = self.open("/groups/mailer")
        eventually_shows(page, "Reset offsets")
        field(page, "To").fill("yesterday-ish")
        click(page, "Preview the reset")
        expect(field(page, "To")).to_have_attribute("aria-invalid", "true")
        field(page, "To").fill("start")
        click(page, "Preview the reset")
        click(page, "Reset offsets")
        shows(page, "3 events behind")
        click(page, "Delete group…")
        click(page, "Delete group")
        until("the deletion", lambda: "mailer" not in cli("group", "list"))

    def test_quota_is_set_and_edited(self):
        page = self.open("/quotas")
        click(page, "New quota")
        field(page, "User").fill("importer")
        field(page, "Published/s").fill("10 MiB")
        click(page, "Save quota")
        page.get_by_role("row", name="importer").get_by_role("link", name="Edit").click()
        expect(field(page, "Published/s")).to_have_value("10MiB")
        field(page, "Connections").fill("37")
        click(page, "Save quota")
        until("the quota", lambda: all(it in cli("quota", "list") for it in ("10.0 MiB", "37")))

    def test_rebalance_is_started_and_followed(self):
        cli("topic", "create", "lopsided", "--partitions", "9", "--replication-factor", "1")
        self.addCleanup(cli, "topic", "delete", "lopsided")
        on_every_node("/topics/lopsided/partitions")
        for partition in range(9):
            cli("cluster", "move", "lopsided", "-p", str(partition), "--to", "1")

        def holders():
            return {tuple(it["replicas"]) for it in describe("lopsided")["partitions"]}

        until("the moves", lambda: holders() == {(1,)})
        page = self.open("/nodes")
        click(page, "Plan a rebalance")
        eventually_shows(page, "A rebalance changes")
        click(page, "Start rebalance")
        shows(page, "The rebalance has started.")
        until("the rebalance", lambda: len(holders()) > 1)
        shows(page, "No partition is moving")

    def test_balancing_is_switched_and_a_node_is_drained(self):
        self.addCleanup(cli, "cluster", "balance", "on")
        self.addCleanup(cli, "cluster", "drain", "2", "--undo")
        page = self.open("/nodes")
        click(page, "Turn off")
        shows(page, "Balancing off")
        click(page, "Turn on")
        shows(page, "Balancing on")
        page.get_by_role("row", name="Node 2").get_by_role("link", name="Drain").click()
        field(page, "Duration").fill("10 minutes")
        click(page, "Drain node")
        shows(page, "Drained until")
        shows(page, "the maintenance of node 2 ends")
        self.assertEqual(violations(page), [])
        click(page, "Undo")
        shows(page, "The maintenance has ended.")
        expect(page.locator("main")).not_to_contain_text("Drained until")
