"""Logging in and out."""

from playwright.sync_api import expect
from test_support import (
    CONSOLES,
    PASSWORD,
    BrowserTest,
    add_user,
    authorization,
    click,
    create_topic,
    field,
    shows,
)


class Login(BrowserTest):
    def test_user_sees_only_what_it_may_use_on_every_node_until_it_logs_out(self):
        for topic in ("tickets", "salaries"):
            create_topic(topic, values=[f"one of the {topic}"])
        add_user("support", "consume topic tickets")
        with authorization():
            page = self.open("/topics/tickets")
            field(page, "User").fill("support")
            field(page, "Password").fill("a wrong password")
            click(page, "Log in")
            expect(page.get_by_role("alert")).to_be_visible()
            field(page, "Password").fill(PASSWORD)
            click(page, "Log in")
            shows(page, "one of the tickets")
            expect(page.locator("#user")).to_have_text("support")
            expect(page.get_by_role("link", name="Users")).to_have_count(0)
            expect(page.get_by_role("link", name="Publish an event")).to_have_count(0)
            click(page, "Settings")
            shows(page, "retention.ms")
            expect(page.locator("main form")).to_have_count(0)

            page.goto(CONSOLES[1] + "/topics")
            expect(page.locator("tbody th")).to_have_text(["tickets"])
            # Another node's page is another origin, although the browser sends it the same cookie.
            other = page.context.new_page()
            other.route(CONSOLES[2] + "/form", lambda route: route.fulfill(
                content_type="text/html",
                body=f'<form method="post" action="{CONSOLES[1]}/logout"><button>Send</button></form>',
            ))
            other.goto(CONSOLES[2] + "/form")
            click(other, "Send")
            shows(other, "FOREIGN_ORIGIN")

            click(page, "Log out")
            expect(page.get_by_role("heading", name="Log in")).to_be_visible()
            page.goto("/topics")
            expect(page.get_by_role("heading", name="Log in")).to_be_visible()
