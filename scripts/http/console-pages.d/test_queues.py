"""Managing queues, their dead letters, and schedules. broker-cli confirms each change."""

import json

from playwright.sync_api import expect
from test_support import (
    BrowserTest,
    cli,
    click,
    create_topic,
    field,
    on_every_node,
    open_transaction,
    publish,
    shows,
    until,
)


def create_queue(name, jobs, *options):
    create_topic(f"{name}-jobs", values=[{"job": number} for number in range(jobs)])
    cli("queue", "create", name, "--topic", f"{name}-jobs", *options)
    on_every_node(f"/queues/{name}/settings")


def status(name):
    (queue,) = json.loads(cli("queue", "list", "--search", name, "-o", "json"))
    return queue


def take(name, count, *options):
    lines = cli("consume", "--queue", name, "-n", str(count), "--follow", *options).splitlines()
    return sorted(json.loads(line)["job"] for line in lines)


def search(page, text):
    field(page, "Search").fill(text)
    with page.expect_navigation():
        click(page, "Show")


class Queues(BrowserTest):
    def test_queue_is_created_edited_searched_purged_and_deleted_without_javascript(self):
        create_topic("parcels", values=[{"job": number} for number in range(60)])
        page = self.open("/queues", java_script_enabled=False)
        click(page, "New queue")
        field(page, "Name").fill("labels")
        field(page, "Topic").fill("parcels")
        field(page, "Lock").fill("45")
        click(page, "Create")
        expect(field(page, "Lock")).to_have_attribute("aria-invalid", "true")
        field(page, "Lock").fill("45s")
        click(page, "Create")
        shows(page, "no workers")

        click(page, "Settings")
        expect(field(page, "Lock")).to_have_value("45s")
        cli("queue", "alter", "labels", "--backoff", "5s")
        field(page, "Lock").fill("")
        field(page, "Deliveries").fill("3")
        click(page, "Save settings")
        shows(page, "The settings were saved.")
        wanted = {"lock": "30s", "max_deliveries": "3", "backoff": "5s"}
        until("the settings", lambda: wanted.items() <= status("labels")["config"].items())

        click(page, "Events")
        click(page, "Next")
        expect(page.locator("tbody tr")).to_have_count(10)
        search(page, "key=job*")
        shows(page, "there are no wildcards")
        search(page, "json.job=17")
        expect(page.locator("tbody th")).to_have_text(["0:17"])

        click(page, "Purge…")
        shows(page, "This discards 60 events")
        publish("parcels", [{"job": 60}])
        click(page, "Purge 60 events")
        shows(page, "The queue was purged.")
        self.assertEqual(take("labels", 1), [60])

        page.goto("/queues")
        search(page, "LABEL")
        expect(page.locator("tbody th")).to_have_text(["labels"])
        click(page, "labels")
        click(page, "Delete…")
        click(page, "Delete the queue")
        shows(page, "The queue was deleted.")
        until("the deletion", lambda: "labels" not in cli("queue", "list"))

    def test_only_the_confirmed_dead_letters_are_returned_or_dismissed(self):
        create_queue("payouts", 6)
        take("payouts", 6, "--reject")
        until("the letters", lambda: status("payouts")["waiting_dead_letters"] == 6)
        page = self.open("/topics/payouts.dead-letter?search=json.job%3D4")
        click(page, "Redrive or dismiss waiting letters")
        click(page, "Redrive all matches…")
        click(page, "Redrive 1 dead letter")
        shows(page, "Waiting dead letters: 5")
        self.assertEqual(take("payouts", 1), [4])

        click(page, "Redrive…")
        click(page, "Redrive 1 dead letter")
        shows(page, "Waiting dead letters: 4")
        for letter in ("0:1", "0:3"):
            field(page, f"Select {letter}").check()
        click(page, "Dismiss selected")
        click(page, "Dismiss 2 dead letters")
        shows(page, "Waiting dead letters: 2")

        click(page, "Redrive all…")
        shows(page, "This redrives 2 dead letters")
        self.assertEqual(take("payouts", 1, "--reject"), [0])
        until("a later letter", lambda: status("payouts")["waiting_dead_letters"] == 3)
        click(page, "Redrive 2 dead letters")
        shows(page, "Waiting dead letters: 1")
        self.assertEqual(take("payouts", 2), [2, 5])
        search(page, "key=job*")
        shows(page, "there are no wildcards")

    def test_stuck_job_is_retried_and_a_blocking_transaction_is_named(self):
        create_queue("exports", 1, "--on-failure", "keep")
        take("exports", 1, "--reject")
        page = self.open("/queues/exports")
        shows(page, "Stuck events: 1")
        click(page, "Retry now")
        shows(page, "Ready again")
        self.assertEqual(take("exports", 1), [0])
        with open_transaction("nightly-export", "exports-jobs"):
            shows(page, "nightly-export")
            described = cli("queue", "describe", "exports")
            self.assertIn("transaction 'nightly-export'", described)
            self.assertNotIn("queue stuck", described)

    def test_schedule_is_found_inspected_and_cancelled(self):
        create_topic("renewals")
        publish("renewals", [{"plan": "<b>gold</b>"}], "--delay", "2h", "--id", "renew/7?")
        page = self.open("/schedules?topic=renewals")
        click(page, "renew/7?")
        shows(page, '"plan": "<b>gold</b>"')
        click(page, "Cancel…")
        click(page, "Discard the event")
        shows(page, "The schedule was cancelled.")
        self.assertEqual(json.loads(cli("schedule", "describe", "renew/7?", "-o", "json"))["state"], "cancelled")
