"""Starts Chromium for the console, and checks each page for console errors and accessibility."""

import contextlib
import shutil

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright

DISABLED_FEATURES = [
    # Chromium reads only the last --disable-features, so these repeat Playwright's.
    "AimEnabled", "AvoidCorsURLLoaderRestartOnRedirect", "AvoidUnnecessaryBeforeUnloadCheckSync",
    "DestroyProfileOnBrowserClose", "HttpsFirstBalancedModeAutoEnable", "HttpsUpgrades", "LensOverlay", "MediaRouter",
    "NetworkTimeServiceQuerying", "OptimizationHints", "PaintHolding", "PreconnectToSearch",
    "SuppressFullscreenFromUnfocusedView", "ThirdPartyStoragePartitioning",
    # These start renderers that no test uses, for each window.
    "InitialWebUI", "PreloadTopChromeWebUI", "SpareRendererForSitePerProcess", "WebUIOmniboxAimPopup",
    "WebUIOmniboxFullPopup", "WebUIOmniboxPopup", "WebUIReloadButton",
]
FLAGS = ["--disable-background-networking", "--disable-component-update", "--disable-quic", "--no-proxy-server",
         "--disable-gpu", "--disable-software-rasterizer", "--disable-features=" + ",".join(DISABLED_FEATURES),
         "--host-resolver-rules=MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"]
# The full report is slow to transfer.
AXE_VIOLATIONS = "axe.run({resultTypes: ['violations']}).then(report => report.violations)"
PATIENCE_MS = 60_000
expect.set_options(timeout=PATIENCE_MS)


@contextlib.contextmanager
def chromium():
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=shutil.which("chromium"), args=FLAGS)


class Console:
    """One browser profile with one tab."""

    def __init__(self, browser, url, **options):
        self.url, self.errors = url, []
        # A spinner would repaint the page for as long as a test waits.
        defaults = {"viewport": {"width": 1280, "height": 800}, "reduced_motion": "reduce"}
        self.context = browser.new_context(**{**defaults, **options})
        self.context.set_default_timeout(PATIENCE_MS)
        self.page = self.context.new_page()
        self.page.on("console", lambda line: line.type == "error" and self.errors.append(line.text))
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))

    def log_in(self, name, password):
        self.page.goto(self.url)
        self.page.get_by_label("Access key").fill(name)
        self.page.get_by_label("Password or secret key").fill(password)
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")
        return self

    def open(self, path):
        self.page.goto(self.url + path)

    def follow(self, name, within="main"):
        with self.page.expect_navigation():
            self.page.locator(within).get_by_role("link", name=name, exact=True).first.click()

    def sees(self, text):
        expect(self.page.get_by_text(text).locator("visible=true").first).to_be_visible()

    def row(self, text):
        return self.page.get_by_role("row").filter(has_text=text)

    def act(self, button, result, within=None, fields=None):
        """Clicks a button, fills in and confirms its dialog if `fields` is given, and waits for `result`."""
        self.page.evaluate("document.querySelector('#toast').replaceChildren()")
        (within or self.page.locator("main")).get_by_role("button", name=button, exact=True).first.click()
        if fields is not None:
            dialog = self.page.locator("dialog[open]")
            for name, value in fields.items():
                field = dialog.locator(f"[name={name}]")
                if isinstance(value, bool):
                    field.set_checked(value)
                elif field.evaluate("field => field.tagName") == "SELECT":
                    field.select_option(value)
                else:
                    field.fill(value)
            dialog.get_by_role("button", name=button, exact=True).click()
        self.sees(result)
        self.page.wait_for_load_state()

    def cancel(self):
        self.page.locator("dialog[open]").get_by_role("button", name="Cancel").click()

    def shown_values(self):
        """The values in the result dialog, which is then closed."""
        values = [field.input_value() for field in self.page.locator("#result input").all()]
        self.page.get_by_role("button", name="Done").click()
        return values

    def upload(self, files, label="Upload files"):
        self.page.evaluate("document.querySelector('#toast').replaceChildren()")
        self.page.get_by_label(label).set_input_files(files)

    def download(self, link):
        with self.page.expect_download() as download:
            link.click()
        return download.value.path()

    @contextlib.contextmanager
    def refused(self, status):
        """Chromium logs each response with an error status."""
        yield
        self.page.wait_for_load_state()
        self.errors[:] = [error for error in self.errors if f"status of {status}" not in error]

    def problems(self):
        """Serious axe findings, logged errors, and horizontal overflow."""
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(Axe().axe_script)
        violations = self.page.evaluate(AXE_VIOLATIONS)
        problems = [f"{each['id']}: {each['nodes'][0]['html']}" for each in violations
                    if each["impact"] in ("serious", "critical")]
        if self.page.evaluate("document.documentElement.scrollWidth > innerWidth"):
            problems.append("the page is wider than the screen")
        return problems + self.errors

    def check(self):
        problems = self.problems()
        assert not problems, (self.page.url, problems)
