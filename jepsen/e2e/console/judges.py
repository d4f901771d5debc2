"""Checks a judge against a reviewer and corrects it. A reader and another tenant can neither judge nor replace."""

from typing import Any

from corrections import correct_and_run_again
from playwright.sync_api import APIResponse, expect
from tour import Tour
from workflow import BAD_SOURCE

FORM_FIELDS = "form => new URLSearchParams(new FormData(form)).toString()"


def correct_a_judge(tour: Tour) -> None:
    reader = tour.as_user("default", "reader")
    tour.site.post("/v1/tenants", {"name": "acme"})
    outsider = tour.as_user("acme", "admin")
    judge_and_review(tour)
    edit_the_judge(tour)
    replace_the_scores(tour, reader, outsider)
    replace_the_items(tour, reader, outsider)
    correct_and_run_again(tour)
    start_a_rule(tour)
    reader.page.close()
    outsider.page.close()


def select_two_bad_answers(tour: Tour) -> None:
    tour.page.goto(f"ui/traces?source={BAD_SOURCE}")
    tour.page.keyboard.type("jxjx")


def judge_and_review(tour: Tour) -> None:
    page = tour.page
    select_two_bad_answers(tour)
    tour.press("Judge")
    tour.inspect("judge-estimate", "Estimate: 2 model calls")
    tour.press("Start judging")
    expect(page.locator("#updates")).to_contain_text("2 scored")
    select_two_bad_answers(tour)
    tour.press("Review")
    for _ in range(2):
        page.get_by_role("spinbutton", name="relevance").fill("0")
        with page.expect_navigation():
            page.keyboard.press("Enter")


def edit_the_judge(tour: Tour) -> None:
    page = tour.page
    page.goto("ui/scores?name=relevance")
    tour.inspect("agreement", "agrees with people on 0 of 2 traces")
    expect(page.locator("main")).not_to_contain_text("0 low-scored")
    tour.click("Read 2 disagreements")
    expect(page.locator("tbody tr")).to_contain_text(["Shipping is free"] * 2)
    page.go_back()
    tour.click("Edit the judge")
    page.get_by_text("Edit", exact=True).click()
    text = page.locator("[name=text]")
    text.fill(text.input_value() + ' Score 0 if it says "free".')
    tour.press("Save version")
    tour.click("Check its agreement")
    expect(page.locator("#agreement")).to_contain_text("Outdated: 2 scores")


def replace_the_scores(tour: Tour, reader: Tour, outsider: Tour) -> None:
    page = tour.page
    tour.click("Judge the reviewed traces")
    page.get_by_label("Replace outdated scores").check()
    tour.press("Estimate cost")

    form = page.locator("form.plan").evaluate(FORM_FIELDS) + "&start=1"
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    expect_refusal(reader.page.request.post(page.url, data=form, headers=headers))
    expect_refusal(outsider.page.request.post(page.url.replace("/ui/", "/ui/t/default/"), data=form, headers=headers))
    in_own_tenant = outsider.page.request.post(page.url, data=form, headers=headers)
    assert "2 scored" not in in_own_tenant.text()
    reader.page.goto("ui/scores?name=relevance")
    expect(reader.page.locator("#agreement")).to_contain_text("Outdated: 2 scores")
    expect(reader.page.get_by_role("link", name="judge")).to_have_count(0)

    tour.press("Start judging")
    expect(page.locator("#updates")).to_contain_text("2 replaced")
    tour.inspect("judge", "agrees with people on 2 of 2 traces")
    assert outsider.page.request.get(page.url).status == 404
    tour.click("Open the scores")
    expect(page.locator("#agreement")).not_to_contain_text("Outdated")
    expect(page.get_by_role("group", name="Scores", exact=True).locator("tbody tr")).to_have_count(4)


def expect_refusal(reply: APIResponse) -> None:
    assert reply.status == 403, f"{reply.url} gives {reply.status}: {reply.text()}"


def replace_the_items(tour: Tour, reader: Tour, outsider: Tour) -> None:
    page = tour.page
    tour.site.post("/v1/datasets", {"name": "sheet"})
    tour.site.post("/v1/dataset-items", {"dataset": "sheet", "input": "Old question"})
    file: Any = {"name": "a.csv", "mimeType": "text/csv", "buffer": b"question,answer\nNew question,Yes.\n"}
    form = {"dataset": "sheet", "replace": "1", "file": file}
    expect_refusal(reader.page.request.post("ui/upload", multipart=form))
    expect_refusal(outsider.page.request.post("ui/t/default/upload", multipart=form))
    expect(outsider.page.request.post("ui/upload", multipart=form)).to_be_ok()  # a dataset of its own
    page.goto("ui/datasets/sheet")
    expect(page.locator(".items .row")).to_have_text(["Old question"])

    tour.click("Upload a file")
    page.get_by_label("File:").set_input_files(file)
    page.get_by_label("Replace the dataset's items").check()
    tour.press("Upload")
    tour.click("Open sheet")
    expect(page.locator(".items .row")).to_have_text(["New question"])


def start_a_rule(tour: Tour) -> None:
    tour.page.goto("ui/scores")
    tour.page.get_by_text("Start a judge", exact=True).click()
    tour.press("Estimate cost")
    tour.press("Start the judge")
    tour.inspect("judges", "Running judges")
