"""The cluster and the browser that scripts/http/console-pages provides to the tests."""

import atexit
import base64
import contextlib
import functools
import json
import os
import signal
import subprocess
import time
import unittest
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import expect, sync_playwright

WORK = Path(os.environ["WORK"])
SERVERS = os.environ["SERVERS"]
CONSOLES = [f"http://{address}" for address in os.environ["CONSOLES"].split(",")]
# Only a failing test waits this long.
TIMEOUT_S = int(os.environ.get("TIMEOUT_S", "120"))
PASSWORD = "correct horse battery"

expect.set_options(timeout=TIMEOUT_S * 1000)


def cli(*arguments, lines=(), server=SERVERS):
    command = [os.environ["BROKER_CLI"], "--server", server, "--timeout", f"{TIMEOUT_S}s", "--yes"]
    text = "".join(f"{line}\n" for line in lines)
    done = subprocess.run([*command, *arguments], input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
    return done.stdout


def admin(*arguments):
    """Runs broker-cli through the admin socket, which needs no credentials."""
    return cli(*arguments, server=f"unix:{WORK}/node1/admin.sock")


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.2)


def on_every_node(path):
    """Waits until every console serves `path`, which may name something that was just created."""

    def is_served(console):
        with contextlib.suppress(OSError), urllib.request.urlopen(console + path):
            return True
        return False

    until(path, lambda: all(map(is_served, CONSOLES)))


def create_topic(name, partitions=1, values=()):
    cli("topic", "create", name, "--partitions", str(partitions))
    on_every_node(f"/topics/{name}/partitions")
    if values:
        publish(name, values)


def publish(topic, values, *options, partition=0):
    lines = (value if isinstance(value, str) else json.dumps(value) for value in values)
    cli("produce", topic, "-p", str(partition), *options, lines=lines)


def register_avro(subject: str, fields: list[dict[str, str]]) -> int:
    """Registers a record with these fields, and returns its ID."""
    file = WORK / "schema.avsc"
    file.write_text(json.dumps({"type": "record", "name": "Event", "fields": fields}))
    return int(json.loads(cli("schema", "register", subject, str(file), "-o", "json"))["id"])


def publish_avro(topic: str, schema_id: int, payloads: list[bytes]) -> None:
    values = (base64.b64encode(b"\0" + schema_id.to_bytes(4, "big") + it).decode() for it in payloads)
    publish(topic, [{"value": {"base64": value}} for value in values], "--input", "json")


def describe(topic):
    return json.loads(cli("topic", "describe", topic, "-o", "json"))


def dead_letter(group, topic, value, partition=0, offset=0):
    origin = {"topic": topic, "partition": partition, "offset": offset, "group": group}
    headers = {**origin, "reason": "no price for <it>", "attempts": 3}
    publish(f"{group}.dead-letter", [value], *(f"-Hdead-letter-{name}={it}" for name, it in headers.items()))


@contextlib.contextmanager
def open_transaction(name: str, topic: str) -> Iterator[None]:
    """Keeps a transaction with one event open. It is committed at the end, unless it was aborted."""
    options = ["--server", SERVERS, "--timeout", f"{TIMEOUT_S}s", "--transaction-timeout", "15m"]
    command = [os.environ["BROKER_CLI"], "produce", topic, "--transaction", name, *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0) as producer:
        assert producer.stdin
        producer.stdin.write(b"pending\n")
        until(name, lambda: name in cli("transaction", "list", "--open"))
        yield


def add_user(name, *permissions):
    (WORK / "password").write_text(PASSWORD)
    granted = (f"--may={permission}" for permission in permissions)
    admin("user", "add", name, "--new-password-file", str(WORK / "password"), *granted)


@contextlib.contextmanager
def authorization():
    with contextlib.suppress(AssertionError):  # An earlier test may have added the user.
        add_user("root", "admin cluster")
    admin("auth", "on")

    def is_enforced(console):
        request = urllib.request.Request(console + "/topics", headers={"accept": "text/html"})
        with contextlib.suppress(OSError), urllib.request.urlopen(request) as response:
            return "/login" in response.url
        return False

    try:
        until("authorization", lambda: all(map(is_enforced, CONSOLES)))
        yield
    finally:
        admin("auth", "open")
        on_every_node("/topics")


@contextlib.contextmanager
def stopped(node):
    """Freezes a node's process, so that the other nodes see it hang."""
    pid = int((WORK / f"node{node}.pid").read_text())
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@functools.cache
def browser():
    playwright = sync_playwright().start()
    atexit.register(playwright.stop)
    offline = ["--disable-background-networking", "--disable-component-update", "--disable-sync"]
    return playwright.chromium.launch(executable_path=os.environ["CHROMIUM"], args=offline)


class BrowserTest(unittest.TestCase):
    """Fails a test if a script throws, or if the content security policy blocks anything."""

    def setUp(self):
        cli("cluster", "health", "--wait")
        self.script_errors = []
        self.addCleanup(lambda: self.assertEqual(self.script_errors, []))

    def open(self, path, **options):
        context = browser().new_context(base_url=CONSOLES[0], **options)
        self.addCleanup(context.close)
        context.set_default_timeout(TIMEOUT_S * 1000)
        page = context.new_page()
        page.on("pageerror", lambda error: self.script_errors.append(str(error)))
        page.on("console", self.note_blocked_content)
        page.goto(path)
        return page

    def note_blocked_content(self, message):
        if "Content Security Policy" in message.text:
            self.script_errors.append(message.text)


def click(page, name):
    """Clicks the button or link with exactly this name."""
    page.get_by_role("button", name=name, exact=True).or_(page.get_by_role("link", name=name, exact=True)).first.click()


def field(page, label):
    return page.get_by_label(label, exact=True)


def shows(page, text):
    expect(page.locator("main")).to_contain_text(text, use_inner_text=True)


def eventually_shows(page, text):
    """Like `shows`, for a page that does not refresh itself."""

    def is_shown():
        page.wait_for_load_state()
        if text in page.locator("main").inner_text():
            return True
        # Not reload(), which Chromium may reject just after a navigation.
        page.goto(urllib.parse.urldefrag(page.url).url)
        return False

    until(text, is_shown)
