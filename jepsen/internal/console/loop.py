"""The tutorial in the browser, through a follower: from a finding to a promoted fix, without a command."""

import contextlib
import re
import secrets
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import expect
from sso import start
from tour import Server, Tour
from workflow import BAD_SOURCE

STAND_IN = Path(__file__).parents[3] / "docs" / "start" / "stand_in.py"


def printed(log: Path, pattern: str) -> str:
    found = re.search(pattern, log.read_text())
    assert found, log.read_text()
    return found[1]


@contextlib.contextmanager
def follower(binary: Path) -> Iterator[Server]:
    """Runs the stand-in model and two nodes with the sample, and yields the node that joined."""
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        start(stack, work / "model.log", "/v1", [sys.executable, str(STAND_IN), "0"], {})
        key = secrets.token_hex(24)
        env = {"API_KEYS": key, "CLUSTER_SECRET": secrets.token_urlsafe(48)}
        flags = ["--grpc-host=127.0.0.1", "--grpc-port=0", "--metrics-port=0", "--disk-reserve=0"]
        with contextlib.ExitStack() as loading:
            command = [str(binary), "dev", "--sample", f"--data-dir={work / 'n1'}", *flags]
            start(loading, work / "dev.log", "open the console", command, {})
        flags += ["--peer-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0", "--raft-timing=wan"]
        flags += ["--evaluation-url", printed(work / "model.log", r"(http\S+)"), "--evaluation-models=stand-in"]
        for name in ("n1", "n2"):
            log = work / f"{name}.log"
            start(stack, log, "\nready", [str(binary), "server", f"--data-dir={work / name}", *flags], env)
            flags += ["--node-id=n2", "--join", printed(log, r"\nready.* gossip=(\S+)")]
        yield Server("http://" + printed(log, r"\nready.* grpc=(\S+)"), key)
        assert "entering leader state" in (work / "n1.log").read_text()
        assert "entering leader state" not in log.read_text()


def close_the_loop(tour: Tour, payloads: list[str]) -> None:
    tour.page.goto("/")
    tour.sign_in(tour.site.post("/v1/keys", {"tenant": "default", "role": "admin"})["key"])
    expect(tour.page.locator("html")).to_have_attribute("data-zone", "Asia/Tokyo")
    find_the_cause(tour)
    collect_bad_answers(tour)
    try_an_edit(tour)
    run_and_promote(tour)
    read_a_hostile_reply(tour, " ".join(payloads))


def find_the_cause(tour: Tour) -> None:
    page = tour.page
    tour.open("Health")
    expect(page.get_by_label("What changed")).to_contain_text(BAD_SOURCE)
    tour.click(BAD_SOURCE)
    with page.expect_navigation():
        page.locator("tbody .row").first.click()
    tour.click("Test the cause")
    tour.inspect("cause-estimate", "Estimate: 40 model calls")
    tour.press("Start the test")
    tour.inspect("cause", f"Cause: document {BAD_SOURCE}")
    expect(page.locator(".cause")).to_contain_text("bad in 10 of 10 replays, and in 0 of 10 without")
    tour.click("Quarantine…")
    page.get_by_label("Reason").fill("Outdated")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    tour.open("Quarantine")
    expect(page.locator("tbody")).to_contain_text(BAD_SOURCE)


def collect_bad_answers(tour: Tour) -> None:
    tour.open("Health")
    tour.click("support version 2")
    tour.page.get_by_label("Dataset").fill("bad-answers")
    tour.page.get_by_label("Skip duplicates").check()
    tour.press("Add to dataset")
    expect(tour.page.get_by_role("status")).to_contain_text(re.compile("Added [1-9]"))


def try_an_edit(tour: Tour) -> None:
    page = tour.page
    tour.open("Prompts")
    tour.click("support")
    tour.click("Try")
    instructions = page.get_by_label("Content").first
    instructions.fill(instructions.input_value().replace("in one sentence", "briefly, with its conditions"))
    page.locator("[name='variable.policy']").fill("We match prices. Auctions do not count.")
    tour.press("Send")
    expect(page.locator("#replayed")).to_contain_text("Auctions do not count.")
    page.reload()
    budget = page.locator("#estimate").inner_text()
    page.reload()
    expect(page.locator("#estimate")).to_have_text(budget)
    tour.inspect("try", "Spent: 1 model call")
    tour.press("Save as version")
    expect(page.locator(".textdiff")).to_contain_text("with its conditions")


def run_and_promote(tour: Tour) -> None:
    page = tour.page
    tour.click("Run on dataset")
    page.get_by_role("combobox", name="Dataset").select_option("bad-answers")
    tour.press("Estimate cost")
    tour.inspect("run", "support-v2-stand-in")
    tour.press("Start the run")
    expect(page.locator("#verdict")).to_contain_text('better in "correctness"', timeout=300_000)
    tour.open("Prompts")
    tour.click("support")
    expect(page.locator("#experiments")).to_have_text("Experiments with version 3")
    tour.press("Move to version 3")
    expect(page.locator("tr", has_text="Version 3")).to_contain_text("production")
    tour.open("Audit log")
    for method in ("ConsoleTestCause", "ConsoleTry", "ConsoleRunDataset"):
        expect(page.locator("tbody")).to_contain_text(method)


def read_a_hostile_reply(tour: Tour, payload: str) -> None:
    """The stand-in repeats the policy, so the reply is the payload."""
    page = tour.page
    page.goto("/ui/try?call=ticket-4169-1")
    tour.click("Messages")
    page.get_by_label("Content").first.fill(f"Policy: {payload}")
    tour.press("Send")
    expect(page.locator("#replayed")).to_contain_text(payload)
    expect(page.locator("#replayed :is(a, img, svg)")).to_have_count(0)
    tour.inspect("try-hostile", "Shipping is free")
