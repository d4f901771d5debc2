"""Takes the manual's pictures of the sample; `make screenshot` runs it."""

import io
from pathlib import Path

from PIL import Image
from playwright.sync_api import Browser, expect
from tour import WAIT_MS, Server

# The name of each picture, its page, and a text that appears once the page has loaded.
PICTURES = [
    ("console", "", "More low scores"),
    ("trace", "traces/ticket-4169-1", "shipping"),
    ("context", "context/ticket-4169-1", "shipping"),
    ("review", "review?score=helpful%3C0.5", "Correction"),
    ("graph", "sessions/ticket-4711/graph", "issue_refund"),
]


def take_screenshots(browser: Browser, site: Server, directory: Path) -> None:
    page = browser.new_page(viewport={"width": 1360, "height": 1040})
    page.set_default_timeout(WAIT_MS)
    for name, path, text in PICTURES:
        page.goto(f"{site.url}/ui/{path}")
        expect(page.locator("main")).to_contain_text(text)
        picture = Image.open(io.BytesIO(page.screenshot())).convert("RGB")
        reduced = picture.quantize(method=Image.Quantize.MAXCOVERAGE, kmeans=2)  # a third of the size
        reduced.save(directory / f"{name}.png", optimize=True)
