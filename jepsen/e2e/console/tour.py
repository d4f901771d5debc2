"""A server with the sample, and a browser tab that checks its pages."""

import contextlib
import json
import re
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from html import unescape
from pathlib import Path
from typing import Any, Literal
from urllib.parse import parse_qs, urldefrag, urljoin, urlsplit

from playwright.sync_api import Browser, Dialog, expect

ROOT = Path(__file__).resolve().parents[3]
STAND_IN = ROOT / "docs/start/stand_in.py"
WAIT_MS = 60_000
VIEWS: list[tuple[Literal["light", "dark"], int]] = [("light", 1360), ("dark", 1360), ("dark", 375), ("light", 375)]
WCAG = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]
LINKS_PER_SHAPE = 2


@dataclass
class Server:
    url: str
    key: str
    ca: Path | None = None

    def post(self, path: str, body: dict[str, Any], key: str = "") -> Any:
        headers = {"Authorization": f"Bearer {key or self.key}"} if self.key else {}
        headers["Content-Type"] = "application/json"
        request = urllib.request.Request(self.url + path, json.dumps(body).encode(), headers)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self.ca:
            tls.load_verify_locations(self.ca)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
        with opener.open(request) as reply:
            return json.load(reply)


@contextlib.contextmanager
def server(binary: Path, key: str) -> Iterator[Server]:
    """Runs a server with the sample, at the URL that it prints last. With a key, it requires credentials."""
    command = [str(binary), "dev", "--sample", "--in-memory", "--grpc-port=0", "--metrics-port=0", "--log-level=error"]
    with (
        tempfile.TemporaryDirectory() as directory,
        subprocess.Popen(command, cwd=directory, env={"API_KEYS": key}, stdout=subprocess.PIPE, text=True) as process,
    ):
        try:
            lines = (re.fullmatch(r"open the console: (\S+)/ui/\n", line) for line in process.stdout or [])
            printed = next(filter(None, lines), None)
            if printed is None:
                sys.exit("the server did not start")
            yield Server(printed[1], key)
        finally:
            process.terminate()


class Tour:
    """A browser tab that collects everything that goes wrong in it. Without axe, it skips layout and accessibility."""

    def __init__(self, browser: Browser, site: Server, axe: Path | None, pictures: Path | None) -> None:
        self.browser = browser
        self.site = site
        self.axe = axe.read_text() if axe else ""
        self.pictures = pictures
        self.problems: list[str] = []
        page = browser.new_page(base_url=site.url + "/", timezone_id="Asia/Tokyo", ignore_https_errors=bool(site.ca))
        self.page = page
        page.set_default_timeout(WAIT_MS)
        page.on("console", lambda m: self.report(f"console: {m.text}") if m.type in ("error", "warning") else None)
        page.on("pageerror", lambda error: self.report(f"exception: {error}"))
        page.on("dialog", self.reject_dialog)
        page.on("request", lambda r: None if r.url.startswith(site.url + "/") else self.report(f"request: {r.url}"))

    def report(self, problem: str) -> None:
        self.problems.append(f"{self.page.url}: {problem}")

    def reject_dialog(self, dialog: Dialog) -> None:
        self.report(f"dialog: {dialog.message}")
        dialog.dismiss()

    @contextlib.contextmanager
    def answering(self, kind: str, *, accept: bool) -> Iterator[None]:
        """Expects one dialog of a kind, and answers it."""
        seen: list[str] = []

        def answer(dialog: Dialog) -> None:
            seen.append(dialog.type)
            if accept:
                dialog.accept()
            else:
                dialog.dismiss()

        self.page.remove_listener("dialog", self.reject_dialog)
        self.page.on("dialog", answer)
        with self.page.expect_event("dialog"):
            yield
        self.page.remove_listener("dialog", answer)
        self.page.on("dialog", self.reject_dialog)
        assert seen == [kind], f"the page opened the dialogs {seen}, not one {kind}"

    def inspect(self, name: str, text: str) -> None:
        """Checks the current page, which must show a text."""
        page = self.page
        expect(page.locator("main")).to_contain_text(text)
        page.wait_for_load_state()
        if page.locator("main :is(script, iframe, link, base, meta, style, [onerror], [onload])").count():
            self.report("recorded text became markup")
        if self.axe:
            self.inspect_views(name)

    def inspect_views(self, name: str) -> None:
        """Checks the width and the accessibility of the current page in every view."""
        page = self.page
        page.evaluate(self.axe)
        for theme, width in VIEWS:
            page.emulate_media(color_scheme=theme)
            page.set_viewport_size({"width": width, "height": 900})
            if page.evaluate("document.documentElement.scrollWidth > innerWidth"):
                self.report(f"wider than {width} px")
            for found in page.evaluate("tags => axe.run({runOnly: tags, preload: false})", WCAG)["violations"]:
                self.report(f"{theme}, {width} px: {found['id']}: {found['nodes'][0]['html'][:200]}")
            if self.pictures:
                page.screenshot(path=self.pictures / f"{name}-{theme}-{width}.png", full_page=True)
        page.set_viewport_size({"width": VIEWS[0][1], "height": 900})

    def click(self, name: str) -> None:
        with self.page.expect_navigation():
            self.page.get_by_role("link", name=name, exact=True).last.click()

    def sign_in(self, key: str) -> None:
        self.page.get_by_label("API key").fill(key)
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")

    def as_user(self, tenant: str, role: str) -> Tour:
        """Returns a tab with its own cookies, signed in with a new key."""
        other = Tour(self.browser, self.site, None, None)
        other.problems = self.problems
        key = self.site.post("/v1/keys", {"tenant": tenant, "role": role})["key"]
        expect(other.page.request.post("ui/signin", form={"key": key})).to_be_ok()
        return other

    def press(self, button: str) -> None:
        with self.page.expect_navigation():
            self.page.get_by_role("button", name=button, exact=True).click()

    def open(self, section: str) -> None:
        """Goes to an entry of the navigation, without the filters of the current page."""
        self.page.goto("ui/senders")
        with self.page.expect_navigation():
            self.page.get_by_label("Main").get_by_role("link", name=section, exact=True).click()

    def crawl(self) -> int:
        """Follows some links of each shape (source page, target page, parameter names), and returns how many."""
        root = self.site.url + "/ui/"
        queue, sources = [root], {root: ""}
        shapes: Counter[tuple[str, ...]] = Counter()
        for url in queue:
            reply = self.page.request.get(url)
            if not reply.ok:
                self.problems.append(f"{sources[url]}: dead link: {url} gives {reply.status}")
            for href in re.findall(r'<a [^>]*href="([^"#][^"]*)', reply.text()):
                link = urldefrag(urljoin(root, unescape(href))).url
                if not link.startswith(root) or link in sources:
                    continue
                pages = [urlsplit(address).path.split("/")[2] for address in (url, link)]
                added = parse_qs(urlsplit(link).query).keys() - parse_qs(urlsplit(url).query).keys()
                shape = (*pages, *sorted(added))
                shapes[shape] += 1
                if shapes[shape] <= LINKS_PER_SHAPE:
                    sources[link] = url
                    queue.append(link)
        return len(queue)
