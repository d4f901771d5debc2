"""The tutorial in the browser, behind a proxy: from a finding to a promoted fix, without a command."""

import re

from judges import correct_a_judge
from playwright.sync_api import expect
from tour import Tour
from workflow import BAD_SOURCE


def close_the_loop(tour: Tour, payloads: list[str]) -> None:
    tour.page.goto("ui/")
    tour.sign_in(tour.site.post("/v1/keys", {"tenant": "default", "role": "admin"})["key"])
    expect(tour.page.locator("html")).to_have_attribute("data-zone", "Asia/Tokyo")
    find_the_cause(tour)
    collect_bad_answers(tour)
    try_an_edit(tour)
    run_and_promote(tour)
    try_a_smaller_model(tour)
    correct_a_judge(tour)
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
    expect(page).to_have_url(re.compile("node=n3"))  # a follower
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
    expect(tour.page.get_by_label("Skip duplicates")).to_be_checked()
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
    tour.click("Open version 3 to promote it")
    expect(page.locator("#experiments")).to_have_text("Experiments with version 3")
    tour.press("Move to version 3")
    expect(page.locator("tr", has_text="Version 3")).to_contain_text("production")
    tour.open("Audit log")
    for method in ("ConsoleTestCause", "ConsoleTry", "ConsoleRunDataset"):
        expect(page.locator("tbody")).to_contain_text(method)


def try_a_smaller_model(tour: Tour) -> None:
    """Version 4 differs from version 3 only in its model, which drops the conditions again."""
    page = tour.page
    page.goto("ui/prompt?name=support&version=3")
    page.get_by_text("Edit", exact=True).click()
    page.get_by_label("Config (JSON)").fill('{"model": "stand-in-mini"}')
    tour.press("Save version")
    tour.click("Run on dataset")
    page.get_by_role("combobox", name="Dataset").select_option("bad-answers")
    expect(page.locator("main")).to_contain_text('Both versions run on "stand-in-mini"')
    page.locator("[name=baseline_model]").select_option("stand-in")  # the sample's own model is fictional
    tour.press("Estimate cost")
    expect(page.locator("main")).to_contain_text("support-v3-stand-in: 0 new results")
    tour.press("Start the run")
    expect(page.locator("#verdict")).to_contain_text('worse in "correctness"', timeout=300_000)
    expect(page.locator(".alert.warn", has_text="judge")).to_have_count(0)
    expect(page.get_by_role("link", name="Open version 4", exact=True)).to_be_visible()
    tour.inspect("smaller-model", "support-v4-stand-in-mini")


def read_a_hostile_reply(tour: Tour, payload: str) -> None:
    """The stand-in repeats the policy, so the reply is the payload. As in a trace, its image becomes a link."""
    page = tour.page
    page.goto("ui/try?call=ticket-4169-1")
    tour.click("Messages")
    page.get_by_label("Content").first.fill(f"Policy: {payload}")
    tour.click("Prompt")
    tour.click("Messages")
    expect(page.get_by_label("Content").first).to_have_value(f"Policy: {payload}")
    tour.press("Send")
    for tag in re.findall("<.+?>", payload):
        expect(page.locator("#replayed")).to_contain_text(tag)
    expect(page.locator("#replayed :is(a:not([href^='http://']), img, svg)")).to_have_count(0)
    tour.inspect("try-hostile", "Shipping is free")
