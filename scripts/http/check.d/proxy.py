"""Checks the nginx example against a broker behind it: proxy.py PROXY_PORT BROKER_PORT.

The checks run concurrently, because three of them have to stay idle for a minute.
"""

import json
import re
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPResponse

PROXY_PORT, BROKER_PORT = map(int, sys.argv[1:])
PREFIX = "/highwater"
# The broker has this name in web.hosts.
HOST = f"events.example.org:{PROXY_PORT}"
# Just above nginx's default timeouts, and its limit on idle connections to the broker.
IDLE_S = 62
TIMEOUT_S = 120


def request(method: str, path: str, body: str | None = None, **headers: str) -> HTTPResponse:
    connection = HTTPConnection("127.0.0.1", PROXY_PORT, timeout=TIMEOUT_S)
    names = {name.replace("_", "-"): value for name, value in headers.items()}
    connection.request(method, path, body, {"host": HOST, **names})
    return connection.getresponse()


def expect(status: int, response: HTTPResponse) -> str:
    body = response.read().decode()
    assert response.status == status, f"expected {status}, got {response.status}: {body}"
    return body


def create_topic(name: str) -> str:
    """Returns the topic's path, as the broker reports it."""
    response = request("POST", f"{PREFIX}/v1/topics", json.dumps({"name": name}))
    expect(201, response)
    return response.headers["location"]


def next_value(stream: HTTPResponse) -> object:
    for line in stream:
        if line.startswith(b"data:"):
            return json.loads(line.removeprefix(b"data:"))["value"]
    raise AssertionError("the stream has ended")


def api_urls_have_the_prefix() -> None:
    expect(200, request("GET", create_topic("proxy.urls")))
    document = json.loads(expect(200, request("GET", f"{PREFIX}/v1/openapi.json")))
    assert document["servers"] == [{"url": PREFIX}], document["servers"]


def console_links_have_the_prefix() -> None:
    page = expect(200, request("GET", f"{PREFIX}/topics"))
    urls = set(re.findall(r' (?:href|src)="(/[^"#]*)', page))
    assert urls, page
    for url in urls:
        assert url.startswith(f"{PREFIX}/"), url
        expect(200, request("GET", url.replace("&amp;", "&")))


def encoded_slash_stays_in_a_name() -> None:
    topic = create_topic("proxy.slash").rpartition("/")[2]
    group = f"{PREFIX}/groups/dc-1%2Fbilling"
    expect(303, request("POST", f"{group}/reset", f"topic={topic}&to=start"))
    assert "<h1>dc-1/billing</h1>" in expect(200, request("GET", f"{group}?done=moved"))
    expect(301, request("GET", PREFIX))


def only_the_own_origin_may_post() -> None:
    """Over plain HTTP, browsers send Origin but not Sec-Fetch-Site."""
    form = "name=proxy.form"
    expect(403, request("POST", f"{PREFIX}/topics", form, origin="http://events.example.org:1"))
    response = request("POST", f"{PREFIX}/topics", form, origin=f"http://{HOST}")
    expect(303, response)
    expect(200, request("GET", response.headers["location"]))
    expect(421, request("GET", f"{PREFIX}/topics", host="other.example.org"))


def large_body_passes() -> None:
    batch = json.dumps([{"value": "x" * 500_000}] * 4)
    path = f"{create_topic('proxy.large')}/batch"
    expect(201, request("POST", path, batch, content_type="application/json"))


def stream_is_not_buffered_and_survives_silence() -> None:
    events = f"{create_topic('proxy.stream')}/events"
    stream = request("GET", events)
    assert stream.status == 200, stream.status
    for value, silence_s in [("first", 0), ("second", IDLE_S)]:
        time.sleep(silence_s)
        expect(201, request("POST", events, value))
        assert next_value(stream) == value


def longest_poll_is_not_cut_off() -> None:
    path = f"{create_topic('proxy.poll')}/events?wait=60s"
    expect(200, request("GET", path, accept="application/json"))


def broker_keeps_idle_connections_longer_than_nginx() -> None:
    connection = HTTPConnection("127.0.0.1", BROKER_PORT, timeout=TIMEOUT_S)
    for silence_s in [0, IDLE_S]:
        time.sleep(silence_s)
        connection.request("GET", "/v1/topics")
        expect(200, connection.getresponse())


CHECKS: list[Callable[[], None]] = [
    api_urls_have_the_prefix,
    console_links_have_the_prefix,
    encoded_slash_stays_in_a_name,
    only_the_own_origin_may_post,
    large_body_passes,
    stream_is_not_buffered_and_survives_silence,
    longest_poll_is_not_cut_off,
    broker_keeps_idle_connections_longer_than_nginx,
]

if __name__ == "__main__":
    with ThreadPoolExecutor(len(CHECKS)) as pool:
        for check, outcome in [(check, pool.submit(check)) for check in CHECKS]:
            outcome.result()
            print(f"ok: {check.__name__.replace('_', ' ')}")
