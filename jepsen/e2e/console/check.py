"""Drives the console of a real server in Chromium; `make test-console` runs it.

Every page is opened in both themes and at phone width. A console error, an unexpected dialog, a request to another
origin, a page wider than the window or a violation of WCAG 2.2 AA fails the run.
"""

import argparse
import json
import re
import secrets
import shutil
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from daily import use_the_daily_pages
from forms import use_the_forms
from loop import close_the_loop
from outage import watch_an_outage
from playwright.sync_api import expect, sync_playwright
from proxy import proxied_cluster
from recorded_files import open_recorded_files
from screenshots import take_screenshots
from tour import WAIT_MS, Tour, server
from workflow import work_through_the_week

from graph import draw_diagrams, follow_a_flow, read_a_graph

# The URLs name a closed loopback port, and the run fails if the browser asks for one.
PAYLOADS = [
    "\"'><script>alert(1)</script><img src=x onerror=alert(1)>",
    "</title></pre></svg><svg onload=alert(1)><iframe src=http://127.0.0.1:1/></iframe>",
    "![i](http://127.0.0.1:1/i.png) [l](javascript:alert(1)) <link rel=stylesheet href=http://127.0.0.1:1/s>",
    "{{.Who}} \u202e<base href=http://127.0.0.1:1/><meta http-equiv=refresh content=0;url=/x>" + "w" * 120,
]


def visit_pages(tour: Tour) -> None:
    page = tour.page
    page.goto("/")
    tour.inspect("signin", "Sign in to")
    tour.sign_in(tour.site.key)
    expect(page.locator("html")).to_have_attribute("data-zone", "Asia/Tokyo")
    assert "memory_graph_session" not in page.evaluate("document.cookie")
    tour.open("Sessions")
    tour.inspect("sessions", "Refund for a damaged lamp")
    page.keyboard.press("j")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    tour.inspect("session", "Handed off to billing")
    tour.click("Context")
    tour.inspect("context", "Open the call before")
    tour.click("Why")
    tour.inspect("why", "issue_refund")
    tour.click("Details")
    tour.inspect("node", "token_usage")
    with page.expect_navigation():
        page.keyboard.press("/")
    page.get_by_label("Search text").fill("asyncio")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    tour.inspect("search", "Score")
    tour.click("Retry with backoff in Python")
    tour.inspect("branch", "Branch: continues after")
    expect(page.locator(":target")).to_contain_text("asyncio")
    tour.click("Memories")
    page.locator("#filters [name=user]").fill("ada")
    tour.press("Filter")
    tour.inspect("memories", "refunds to her card")
    tour.click("Clear")
    tour.click("Calls")
    tour.inspect("calls", "Slowest yesterday")
    tour.click("Most frequent errors")
    tour.inspect("errors", "rate limit reached")
    tour.click("Tool calls")
    tour.inspect("tool-calls", "list_deploys")
    tour.click("Usage")
    tour.inspect("usage", "By tool")
    tour.click("list_deploys")
    tour.click("Why did checkout slow down?")
    page.locator(".media img").scroll_into_view_if_needed()
    expect(page.locator(".media img")).to_have_js_property("naturalWidth", 368)
    tour.click("Cluster")
    page.get_by_role("button", name="Live").click()  # an update would replace what is being inspected
    tour.inspect("cluster", "no backup repository")
    tour.click("Audit log")
    tour.inspect("audit", "UpdatePrices")
    page.get_by_role("button", name=re.compile("theme")).click()
    page.reload()
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")
    page.context.clear_cookies(name="memory_graph_theme")


def watch_another_tenant(tour: Tour) -> str:
    """Switches to a new tenant, watches its first calls arrive, and returns its key."""
    page, site = tour.page, tour.site
    site.post("/v1/tenants", {"name": "acme"})
    key: str = site.post("/v1/keys", {"tenant": "acme", "role": "writer"})["key"]
    with page.expect_navigation():
        page.get_by_title("Switch tenant").click()
    tour.inspect("tenants", "acme")
    tour.click("acme")
    tour.inspect("empty", "Record your first call")
    for section, text in (("Health", "No traces in"), ("Traces", "No traces yet"), ("Review", "Nothing to review")):
        tour.click(section)
        tour.inspect(f"empty-{section.lower()}", text)
    tour.click("Sessions")
    call = {"session_key": "live", "system": "Be brief.", "input": "First question", "output": "First answer"}
    site.post("/v1/calls", call, key)
    tour.click("First question")
    page.get_by_text("System prompt").click()
    site.post("/v1/calls", call | {"input": "Second question", "output": "Second answer"}, key)
    expect(page.get_by_text("Second answer")).to_be_visible()
    expect(page.locator("details.system")).to_have_attribute("open", "")
    expect(page.locator("details.system summary")).to_be_focused()
    page.goto("/ui/search")  # a live page could poll during the sign-out, and reload itself
    tour.press("Sign out")
    tour.sign_in(key)
    tour.inspect("sparse-health", "Too little data")
    tour.click("Sessions")
    expect(page.locator("tbody tr")).to_have_count(1)
    expect(page.get_by_role("link", name="Cluster")).to_have_count(0)
    return key


def read_hostile_text(tour: Tour, key: str) -> None:
    for n, text in enumerate(PAYLOADS):
        tool = {"id": "1", "type": "function", "function": {"name": text, "arguments": json.dumps({text: text})}}
        image = {"type": "image_url", "image_url": {"url": "http://127.0.0.1:1/i.png"}}
        call: dict[str, Any] = dict.fromkeys(("session_key", "call_id", "model", "agent", "system", "error"), text)
        call |= {field: {text: text, "title": text} for field in ("session_metadata", "metadata", "parameters")}
        call |= {
            "input": [{"role": "user", "name": text, "content": [{"type": "text", "text": f"marker {text}"}, image]}],
            "output": {"role": "assistant", "content": f"{text}\n```html\n{text}\n```", "tool_calls": [tool]},
            "documents": [{"source": text, "text": text}],
            "tools": [{"name": text}],
            "template": {"name": text, "text": text},
            "tool_executions": [{"tool_call_id": "1", "error": text}],
        }
        ids = tour.site.post("/v1/calls", call, key)
        memory = tour.site.post("/v1/memories", {"namespace": [text], "key": text, "text": text}, key)
        tour.page.goto(f"/ui/memories/{memory['id']}")
        expect(tour.page.get_by_label("New value")).to_have_value(text)
        response = ids["response_id"]
        tour.site.post("/v1/scores", {"response_id": response, "name": text, "value": 0, "comment": text}, key)
        tour.site.post("/v1/prompts", {"name": "hostile", "messages": [{"role": "user", "content": text}]}, key)
        tour.page.goto("/ui/prompt?name=hostile")
        expect(tour.page.get_by_label("Content").first).to_have_value(text)
        tour.page.goto("/ui/review")
        tour.inspect(f"hostile-{n}-review", text)
        of_response = [f"{name}/{response}" for name in ("traces", "context", "why", "nodes")]
        for edges in ("flow", "all"):
            tour.page.goto(f"/ui/sessions/{ids['session_id']}/graph?edges={edges}")
            tour.inspect(f"hostile-{n}-graph-{edges}", text)
        for path in (f"sessions/{ids['session_id']}", *of_response):
            tour.page.goto(f"/ui/{path}")
            tour.inspect(f"hostile-{n}-{path.split('/')[0]}", text)
    earlier = {"output": "a", "end_time": (datetime.now(UTC) - timedelta(days=8)).isoformat()}
    failing = {"error": "down", "model": PAYLOADS[1], "release": PAYLOADS[3]}
    calls = [fields | {"input": f"Question {i}"} for i, fields in enumerate([earlier, failing] * 20)]
    tour.site.post("/v1/calls:batch", {"calls": calls}, key)
    tour.page.goto("/ui/")
    expect(tour.page.get_by_label("What changed")).to_contain_text(PAYLOADS[1])
    for path in ("sessions", "search?q=marker", "memories", "usage", "health", "traces", "known-values"):
        tour.page.goto(f"/ui/{path}")
        tour.inspect(f"hostile-{path.split('?')[0]}", PAYLOADS[0])


def edit_a_memory(tour: Tour) -> None:
    page, typed = tour.page, f"\njk/ {PAYLOADS[1]}</textarea>"
    page.goto("/ui/memories")
    page.get_by_text("Add a memory").click()
    page.get_by_label("Text", exact=True).press_sequentially("jk/ Lives in Berlin")  # no shortcuts while typing
    tour.inspect("memory-add", "Namespace")
    tour.press("Add memory")
    tour.press("Pin")
    expect(page.get_by_role("button", name="Unpin")).to_be_visible()
    page.get_by_text("Correct", exact=True).click()
    page.get_by_label("New value").fill(typed)
    with page.expect_navigation():
        page.get_by_role("button", name="Save correction").click()
    page.get_by_text("Correct", exact=True).click()
    page.get_by_text("Delete", exact=True).click()
    expect(page.get_by_label("New value")).to_have_value(typed)
    tour.inspect("memory", "jk/ Lives in Berlin")
    with page.expect_navigation():
        page.get_by_role("button", name="Delete memory").click()
    expect(page.locator("main")).not_to_contain_text("jk/")


def rate_and_quarantine(tour: Tour) -> None:
    page = tour.page
    call = {"input": "Refunds?", "output": "Within 90 days.", "documents": [{"source": PAYLOADS[0], "text": "90 days"}]}
    page.goto(f"/ui/sessions/{tour.site.post('/v1/calls', call)['session_id']}")
    with page.expect_navigation():
        page.keyboard.type("jj-")
    expect(page.locator(":target")).to_be_focused()
    page.keyboard.press("c")
    page.keyboard.type(f"+c- {PAYLOADS[0]}")  # no shortcuts while typing
    tour.inspect("rating", "helpful 0")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    tour.click("helpful 0")
    tour.inspect("scores", f"+c- {PAYLOADS[0]}")
    tour.click(PAYLOADS[0])
    tour.click("Quarantine its source…")
    page.get_by_label("Reason").fill(PAYLOADS[1])
    with page.expect_navigation():
        page.keyboard.press("Enter")
    tour.inspect("quarantine", PAYLOADS[1])
    tour.click("Source quarantines")
    tour.inspect("quarantines", PAYLOADS[1])
    page.go_back()
    expect(page.get_by_role("button", name="Lift quarantine")).to_be_hidden()
    page.get_by_text("Lift", exact=True).click()
    tour.inspect("quarantine-lift", "returns the source")
    tour.press("Lift quarantine")
    expect(page.locator("main")).not_to_contain_text(PAYLOADS[1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the memory-graph program")
    task = parser.add_mutually_exclusive_group(required=True)
    task.add_argument("--axe", type=Path, help="axe.min.js of axe-core")
    task.add_argument("--short", action="store_true", help="only the main pages and forms, in one view")
    task.add_argument("--screenshot", type=Path, help="only write the manual's pictures to this directory")
    parser.add_argument("--pictures", type=Path, help="a directory for a picture of every page in every view")
    parser.add_argument("--mermaid", type=Path, help="mermaid.min.js; also checks diagrams with it and with Graphviz")
    args = parser.parse_args()
    chromium = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
    if chromium is None:
        sys.exit("chromium is not on PATH")
    expect.set_options(timeout=WAIT_MS)
    flags = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-gpu"]
    flags += ["--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
    with (
        server(args.binary.resolve(), "" if args.screenshot else secrets.token_hex(24)) as site,
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=chromium, args=flags) as browser,
    ):
        if args.screenshot:
            take_screenshots(browser, site, args.screenshot)
            return
        tour = Tour(browser, site, args.axe, args.pictures)
        try:
            visit_pages(tour)
            if not args.short:
                work_through_the_week(tour)
                print(f"followed {tour.crawl()} links")
            use_the_daily_pages(tour)
            rate_and_quarantine(tour)
            use_the_forms(tour)
            read_a_graph(tour)
            follow_a_flow(tour)
            open_recorded_files(tour)
            if args.mermaid:
                draw_diagrams(tour, args.binary.resolve(), args.mermaid)
            key = watch_another_tenant(tour)
            if not args.short:
                read_hostile_text(tour, key)
            edit_a_memory(tour)
            with proxied_cluster(args.binary.resolve()) as proxy:
                loop = Tour(browser, proxy, args.axe, args.pictures)
                loop.problems = tour.problems
                close_the_loop(loop, PAYLOADS)
                loop.page.close()
            if not args.short:
                tour.problems += watch_an_outage(browser, args.binary.resolve(), args.axe, args.pictures)
        finally:
            print(*tour.problems, sep="\n")
    if tour.problems:
        sys.exit(f"{len(tour.problems)} problems")
    print("the console works in Chromium")


if __name__ == "__main__":
    main()
