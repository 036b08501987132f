"""Opens every page of the console in a real browser.

Each is looked at in light and dark, wide and narrow: for errors of scripts, for what the content security policy has blocked, for what axe-core finds
hard to use, and for pages that are wider than their window. Then somebody follows events, and somebody without scripts makes a topic.
"""

import sys
import urllib.request

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import sync_playwright

BROWSER, SITE, TOPIC, GROUP = sys.argv[1:5]
PAGES = [
    "/",
    "/topics",
    f"/topics/{TOPIC}",
    f"/topics/{TOPIC}?search=value~1",
    f"/topics/{TOPIC}/0/0",
    "/groups",
    f"/groups/{GROUP}",
    f"/groups/{GROUP}/reset?topic={TOPIC}&to=start",
    "/nodes?without=1",
    f"/topics/{GROUP}.dead-letter",
    f"/topics/{GROUP}.dead-letter/0/0",
    "/users",
    "/users/anna",
    "/nothing",
]
problems = []


def watch(page, path):
    """Notes what the browser complains about. A page that does not exist is one of those that are looked at."""
    page.on("pageerror", lambda error: problems.append(f"{path}: {error}"))
    said = lambda message: message.type == "error" and "404" not in message.text
    page.on("console", lambda message: said(message) and problems.append(f"{path}: {message.text}"))


def look_at_pages(browser):
    for scheme in ("light", "dark"):
        for width in (1280, 320):
            context = browser.new_context(color_scheme=scheme, viewport={"width": width, "height": 900})
            for path in PAGES:
                page = context.new_page()
                watch(page, path)
                page.goto(SITE + path)
                where = f"{path} ({scheme}, {width} pixels)"
                for found in Axe().run(page).response["violations"]:
                    places = "; ".join(" ".join(node["target"]) for node in found["nodes"][:3])
                    problems.append(f"{where}: {found['id']}: {found['help']}: {places}")
                root = "document.documentElement"
                if page.evaluate(f"{root}.scrollWidth > {root}.clientWidth"):
                    problems.append(f"{where}: wider than the window")
                page.close()
            context.close()


def follow_events(browser):
    page = browser.new_page()
    path = f"/topics/{TOPIC}"
    watch(page, path)
    page.goto(SITE + path)
    page.get_by_role("button", name="Show new events live").click()
    page.get_by_role("button", name="Pause").wait_for()
    row = page.get_by_text("<b>live</b>")
    # The stream may begin a moment after the button says so.
    for _ in range(100):
        request = urllib.request.Request(f"{SITE}/v1/topics/{TOPIC}/events", data=b"<b>live</b>")
        urllib.request.urlopen(request).close()
        if row.count() > 0:
            break
        page.wait_for_timeout(100)
    else:
        problems.append("events do not come by themselves")
    page.get_by_role("button", name="Pause").click()
    page.get_by_role("button", name="Resume").wait_for()
    page.close()


def put_dead_letters_back(browser):
    page = browser.new_page()
    path = f"/topics/{GROUP}.dead-letter"
    watch(page, path)
    page.goto(SITE + path)
    page.get_by_role("button", name="Requeue all").click()
    if page.get_by_text("1 event requeued").count() != 1:
        problems.append(f"dead letters do not go back: {page.content()}")
    page.close()


def use_it_without_scripts(browser):
    context = browser.new_context(java_script_enabled=False)
    page = context.new_page()
    page.goto(SITE + "/topics")
    page.get_by_label("Name", exact=False).last.fill("made-by-hand")
    page.get_by_role("button", name="Create").click()
    if page.get_by_role("heading", level=1).inner_text() != "made-by-hand":
        problems.append(f"a topic cannot be made without scripts: {page.content()}")
    context.close()


with sync_playwright() as playwright:
    # Root has no sandbox, and tests often are root.
    browser = playwright.chromium.launch(executable_path=BROWSER, chromium_sandbox=False)
    look_at_pages(browser)
    follow_events(browser)
    put_dead_letters_back(browser)
    use_it_without_scripts(browser)
    browser.close()
for problem in dict.fromkeys(problems):
    print(problem)
print(f"{len(PAGES)} pages looked at, {len(set(problems))} problems")
sys.exit(1 if problems else 0)
