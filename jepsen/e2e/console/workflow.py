"""An engineer's week on the sample: find what got worse, review it, fix the prompt, compare, and ship."""

import re
import time

from playwright.sync_api import expect
from tour import Tour

BAD_SOURCE = "help/shipping-2019.md"
CORRECTION = "Shipping is free above 50 euros, says the review."


def work_through_the_week(tour: Tour) -> None:
    check_health(tour)
    open_a_ticket(tour)
    read_the_costliest_trace(tour)
    quarantine_the_source(tour)
    review_and_collect(tour)
    change_the_prompt(tour)
    compare_runs(tour)
    promote_and_roll_back(tour)


def check_health(tour: Tour) -> None:
    page = tour.page
    tour.open("Usage")
    tour.click("7 days")
    expect(page.locator(".stats")).to_contain_text("USD")
    page.goto("/")
    tour.inspect("health", "What changed")
    for name in ("Traces", "Failures", "Latency, p95", "Cost", "Tokens", "Score: helpful"):
        expect(page.get_by_label(f"{name} over time").locator(".previous line").first).to_be_attached()
    expect(page.locator(".trend").first).to_have_class(re.compile("found"))
    point = page.get_by_label("Traces over time").get_by_role("link").nth(2)
    count = (point.get_attribute("aria-label") or "").split()[-1]
    point.click()
    expect(page.locator("#scope")).to_have_text(f"{count} traces")

    step = {"traceId": "ab" * 16, "spanId": "cd" * 8, "name": "search", "status": {"code": 2, "message": "no index"}}
    now = str(time.time_ns())
    kind = {"key": "openinference.span.kind", "value": {"stringValue": "RETRIEVER"}}
    span = step | {"startTimeUnixNano": now, "endTimeUnixNano": now, "attributes": [kind]}
    tour.open("Traces")
    tour.click("Failed")
    tour.site.post("/v1/traces", {"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})
    tour.inspect("traces-failed", "no index")  # after a live update
    page.keyboard.type("jx")
    expect(page.locator("#scope")).to_have_text("1 selected")
    expect(page.locator("tbody")).to_contain_text("the model is overloaded")


def open_a_ticket(tour: Tour) -> None:
    page = tour.page
    page.goto("/ui/sessions/ticket-4100")
    question = page.locator("h1").inner_text()
    for name in ("ticket-4100", "ticket-4100-1"):  # the session key and the call id
        page.goto(f"/ui/traces/{name}")
        expect(page.locator("main")).to_contain_text(question)
    tour.open("Traces")
    page.get_by_text("More filters", exact=True).click()
    expect(page.locator("#known-template option[value=support]")).to_be_attached()
    page.get_by_label("Session", exact=True).fill("ticket-4100")
    tour.inspect("traces-filters", "With experiments")
    tour.press("Filter")
    expect(page.locator("tbody .row")).to_have_text(question)
    page.get_by_text("More filters", exact=True).click()
    tour.click("Known values")
    tour.inspect("known-values", "helpful")


def read_the_costliest_trace(tour: Tour) -> None:
    page = tour.page
    tour.open("Traces")
    tour.click("Cost")
    page.get_by_label("Lacks score").fill("reviewed")
    tour.press("Filter")
    expect(page.locator("[aria-sort]")).to_contain_text("Cost")
    with page.expect_navigation():
        page.locator("tbody .row").first.click()
    tour.inspect("trace", "USD")
    costliest = page.url
    for key in "][":
        with page.expect_navigation():
            page.keyboard.press(key)
    expect(page).to_have_url(costliest)

    page.goto("/ui/traces?tool=issue_refund")
    with page.expect_navigation():
        page.locator("tbody .row").first.click()
    page.locator("#work > summary").click()
    page.get_by_label("Spans", exact=True).get_by_text("issue_refund").first.click()
    expect(page.locator("#step h2")).to_have_text("issue_refund")
    expect(page.locator("#work")).to_have_attribute("open", "")  # only the step was replaced
    tour.inspect("trace-step", "Input")
    page.reload()
    expect(page.locator(".spans [aria-current]")).to_contain_text("issue_refund")


def quarantine_the_source(tour: Tour) -> None:
    page = tour.page
    tour.open("Health")
    expect(page.get_by_label("What changed")).to_contain_text("support version 2")
    tour.click(BAD_SOURCE)
    expect(page.locator("tbody tr").first).to_contain_text("I was charged for shipping.")
    answers = page.locator("tbody tr").count()
    page.go_back()
    tour.click("All sources")
    expect(page.get_by_label("Sources").locator("tr", has_text=BAD_SOURCE)).to_contain_text(f"{answers} of")
    tour.click(BAD_SOURCE)
    tour.click("Quarantine its source…")
    page.get_by_label("Reason").fill("Outdated")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    tour.open("Quarantine")
    assert int(page.locator("tr", has_text=BAD_SOURCE).locator(".number").first.inner_text().split()[0]) >= answers


def review_and_collect(tour: Tour) -> None:
    page = tour.page
    tour.open("Health")
    tour.click("More low scores: helpful<0.5")
    low = page.locator("#scope").inner_text().split()[0]
    page.keyboard.type("jxjx")
    tour.inspect("traces", "2 selected")
    tour.press("Review")
    page.get_by_text("Edit criteria").click()
    page.get_by_label("Criteria, one to a line").fill("grounded\naccuracy: 1-5\ntone: polite, curt")
    tour.press("Use these criteria")
    expect(page.get_by_label("Correction")).to_be_empty()
    page.keyboard.type(f"022e{CORRECTION}")
    tour.inspect("review", "help/")
    with page.expect_navigation():
        page.keyboard.press("Control+Enter")
    expect(page.locator("#progress")).to_have_text("2 of 2")
    with page.expect_navigation():
        page.keyboard.type("14\n")
    tour.inspect("review-done", "the last trace")
    page.get_by_label("Dataset").fill("reviewed")
    tour.press("Add them to a dataset")
    expect(page.locator("tbody tr")).to_contain_text(["tone curt", "accuracy 4"])
    tour.click("Open reviewed")
    tour.inspect("dataset", CORRECTION)

    tour.open("Health")
    tour.click("All sources")
    tour.click("Read the low-scored answers")
    page.get_by_label("Dataset").fill("low")
    page.get_by_label("Skip duplicates").uncheck()
    tour.press("Add to dataset")
    expect(page.get_by_role("status")).to_contain_text(f"Added {low} items")


def change_the_prompt(tour: Tour) -> None:
    page = tour.page
    tour.open("Prompts")
    tour.click("support")
    page.get_by_text("Edit", exact=True).click()
    page.get_by_label("Content").first.fill("State every condition.\nPolicy: {{policy}}")
    page.get_by_role("button", name="Remove", exact=True).last.click()
    page.get_by_role("button", name="Add below").last.click()
    page.keyboard.type("history")
    page.get_by_label("Role").last.select_option("placeholder")
    page.get_by_role("button", name="Move up").last.click()
    tour.inspect("prompt-editor", "An empty message is left out")
    tour.press("Save version")
    expect(page.locator(".textdiff")).to_contain_text("State every condition.")
    expect(page.locator("pre").last).to_contain_text("[placeholder history] [user] {{question}}")


def compare_runs(tour: Tour) -> None:
    """Reports a run of the new version as an SDK does, and reads the verdict that gates CI."""
    page = tour.page
    page.goto("/ui/dataset-items/ticket-4001")
    expect(page.locator("main")).to_contain_text(re.compile("Variables.*policy", re.DOTALL))
    tour.inspect("dataset-item", "Expected output")
    call = {"call_id": "v3", "input": "q", "output": "a", "template": {"name": "support", "version": "3"}}
    tour.site.post("/v1/calls", call | {"environment": "experiment"})
    items = [
        {"item_id": "ticket-4001", "call_ids": ["v3"], "scores": {"correct": True}},
        {"item_id": "ticket-4002", "error": "timeout"},
    ]
    tour.site.post("/v1/dataset-runs", {"run": {"dataset": "support-basics", "name": "v3"}, "items": items})
    for candidate, first in (("v3", "crashed"), ("v2", "worse")):
        page.goto("/ui/dataset-runs?dataset=support-basics")
        page.get_by_label("Baseline").select_option(label="v1")
        page.get_by_label("Candidate").select_option(label=candidate)
        tour.press("Compare")
        expect(page.locator("#verdict")).not_to_be_empty()
        expect(page.locator(".results .tag").first).to_have_text(first)
    tour.inspect("compare", "Exceeds chance")


def promote_and_roll_back(tour: Tour) -> None:
    page = tour.page
    tour.open("Prompts")
    tour.click("support")
    expect(page.locator("#experiments")).to_have_text("Experiments with version 3")
    expect(page.locator("tr", has_text="Version 3").locator(".number")).to_have_text("\N{EN DASH}")  # no user's call
    for version in (3, 1):
        tour.click(f"Version {version}")
        tour.press(f"Move to version {version}")
        expect(page.locator("tr", has_text=f"Version {version}")).to_contain_text("production")
