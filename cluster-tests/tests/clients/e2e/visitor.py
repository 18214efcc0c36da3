"""A console client that checks, and optionally photographs, each page at desktop and phone size."""

import itertools
from urllib.parse import urlsplit

from browser import Console

VIEWPORTS = {"desktop": {"width": 1280, "height": 800}, "phone": {"width": 375, "height": 700}}
NUMBERS = itertools.count(1)


class Visitor(Console):
    def __init__(self, browser, url, screenshot_stem, **options):
        super().__init__(browser, url, **options)
        self.screenshot_stem = screenshot_stem
        self.findings = []

    def screenshot(self, label):
        if self.screenshot_stem:
            has_dialog = self.page.locator("dialog[open]").count() > 0
            self.page.screenshot(path=f"{self.screenshot_stem}-{label}.png", full_page=not has_dialog)

    def check(self, name=None):
        """Records what is wrong with the page. The findings fail the test at its end, so that it reports them all."""
        name = name or urlsplit(self.page.url).path.rpartition("/")[2] or "overview"
        number = next(NUMBERS)
        original = self.page.viewport_size
        for device, viewport in VIEWPORTS.items():
            self.page.set_viewport_size(viewport)
            self.screenshot(f"{number:03}-{name}-{device}")
            self.findings += [f"{self.page.url} ({device}): {problem}" for problem in self.problems()]
            self.errors.clear()
        self.page.set_viewport_size(original)

    def post(self, path, **fields):
        """Sends an action with this session's CSRF token, whether or not a page offers it."""
        token = self.page.locator("meta[name=csrf-token]").get_attribute("content")
        return self.context.request.post(self.url + path, form=fields, headers={"X-CSRF-Token": token})
