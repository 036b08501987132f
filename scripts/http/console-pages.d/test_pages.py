"""Checks every page for accessibility, and that it fits its window."""

from axe_playwright_python.sync_playwright import Axe
from test_shop import PAGES, create_shop
from test_support import BrowserTest, authorization, open_transaction

# axe-core is slow, and two runs cover both layouts and both sets of colours.
VARIANTS = [(1280, "light"), (320, "dark")]


class Pages(BrowserTest):
    def test_every_page_is_accessible_and_fits_its_window(self):
        create_shop()
        page = self.open("/")
        stop_refreshing(page)
        with open_transaction("billing-1", "bills"):
            for path in PAGES:
                check(self, page, path, 404 if path == "/nothing" else 400 if path.endswith(">") else 200)
        with authorization():
            check(self, page, "/login", 200)


def stop_refreshing(page):
    # A hidden page does not refresh itself, so it stays as it is during a check.
    page.add_init_script("Object.defineProperty(document, 'hidden', { value: true })")


def check(test, page, path, status):
    test.assertEqual(page.goto(path).status, status, path)
    for width, scheme in VARIANTS:
        page.set_viewport_size({"width": width, "height": 900})
        page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        with test.subTest(path=path, width=width, scheme=scheme):
            test.assertEqual(violations(page), [])
            test.assertLessEqual(page.evaluate("document.documentElement.scrollWidth"), width)


def violations(page):
    found = Axe().run(page).response["violations"]
    return [(it["id"], [node["target"] for node in it["nodes"][:3]]) for it in found]
