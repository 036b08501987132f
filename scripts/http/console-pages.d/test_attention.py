"""What needs attention, and what a deletion would destroy."""

from test_support import BrowserTest, cli, create_topic, shows


class AttentionTest(BrowserTest):
    def test_queue_without_workers_is_linked_and_named_before_a_deletion(self):
        create_topic("crates", values=["a", "b", "c"])
        cli("queue", "create", "sorting", "--topic", "crates")
        page = self.open("/attention")
        page.locator("#attention").get_by_role("link", name="sorting").click()
        page.wait_for_url("**/queues/sorting")
        page = self.open("/topics/crates/delete")
        shows(page, "loses 3 unfinished events")
