"""The forms for test cases, files, settings and erasure."""

import json
from typing import Any

from playwright.sync_api import expect
from tour import Tour


def download(tour: Tour, name: str) -> str:
    with tour.page.expect_download() as started:
        tour.page.get_by_text(name, exact=True).click()
    return started.value.path().read_text()


def edit_test_cases(tour: Tour) -> None:
    page = tour.page
    tour.open("Datasets")
    tour.click("Upload a file")
    page.get_by_label("Dataset, new").fill("typed")
    file = page.get_by_label("File:")
    file.set_input_files({"name": "a.csv", "mimeType": "text/csv", "buffer": bytes(8 * 2**20 + 1)})
    expect(page.locator("[type=file]:invalid")).to_be_visible()
    file.set_input_files(
        {"name": "a.csv", "mimeType": "text/csv", "buffer": b"Question,Answer,<script>\nWhen?,Now.,a\n"}
    )
    tour.press("Upload")
    tour.inspect("upload", "become metadata")
    tour.click("Open typed")
    tour.click("New item")
    page.locator("[name=input]").fill("Open on Sunday?")
    tour.inspect("new-item", "Expected output")
    tour.press("Save item")
    tour.inspect("typed-dataset", "2 items")

    messages: list[Any] = [
        {"role": "system", "content": "\nLines\r\nof\r\0</textarea>"},
        {"role": "assistant", "content": ""},
        {"role": "user", "content": "Hi", "name": "ada"},
    ]
    request = {"messages": messages, "parameters": {"seed": 2**64 + 1}}
    tour.site.post("/v1/dataset-items", {"dataset": "typed", "id": "a/b", "json": {"input": json.dumps(request)}})
    page.goto("/ui/dataset-items/a%2Fb")
    tour.click("Edit")
    messages[2]["content"] = "Hello"
    page.get_by_label("Content").nth(2).fill("Hello")
    tour.inspect("edit-item", "stay as they are")
    tour.press("Save item")
    tour.press("Archive")
    tour.press("Restore")
    page.goto("/ui/datasets/typed")
    saved = json.loads(download(tour, "JSONL").splitlines()[-1])["input"]
    if saved != request:
        tour.report(f"the edited item is {saved}")
    page.get_by_text("Delete", exact=True).click()
    tour.press("Delete dataset")


def change_settings(tour: Tour) -> None:
    page = tour.page
    tour.open("Settings")
    page.get_by_text("Define a score").click()
    page.get_by_label("Name", exact=True).fill("outcome")
    page.get_by_label("Labels, one").fill("solved\nabandoned")
    page.get_by_label("The good ones").fill("solved")
    tour.press("Save definition")
    page.get_by_text("Add a price", exact=True).click()
    for label, value in (("Model", "own-model"), ("Input", "0.15"), ("Output", "0.6")):
        page.get_by_label(label, exact=True).fill(value)
    tour.press("Save price")
    page.get_by_text("New key").click()
    page.get_by_label("Used by").fill("Ada")
    tour.press("Create key")
    tour.inspect("new-key", "Copy the key now")
    tour.click("Done")
    expect(page.locator("#new-key")).to_have_count(0)
    tour.click("own-model")
    page.get_by_text("Define a score").click()
    tour.inspect("settings", "solved (good)")


def score_and_erase(tour: Tour) -> None:
    page = tour.page
    call = tour.site.post("/v1/calls", {"input": "Forget me", "output": "Yes", "session_metadata": {"user": "leaver"}})
    page.goto("/ui/traces?user=leaver")
    lines = download(tour, "CSV").splitlines()
    if ["Forget me" in line for line in lines] != [False, True]:
        tour.report(f"the download has {lines}")
    page.goto(f"/ui/sessions/{call['session_id']}")
    page.locator("#score-session summary").click()
    page.get_by_label("Score name").fill("outcome")
    page.get_by_label("Value: yes").fill("abandoned")
    tour.press("Score conversation")
    page.locator("#score-session summary").click()
    page.locator("#delete-session summary").click()
    tour.inspect("session-forms", "Saved your score")
    tour.press("Erase its user…")
    tour.inspect("dry-run", call["session_id"])
    page.get_by_label("Type the id").fill("leaver")
    tour.press("Erase permanently")
    tour.inspect("erasures", "Download")
    json.loads(download(tour, "Download"))
    if page.request.get(f"/ui/sessions/{call['session_id']}").ok:
        tour.report("the erased session is still shown")


def finish_an_erasure(tour: Tour) -> None:
    page = tour.page
    question = "My landlord in Coimbra kept the deposit, can I sue?"
    tour.site.post("/v1/calls", {"input": question, "output": "Maybe", "session_metadata": {"user": "lodger"}})
    title = tour.site.post("/v1/calls", {"input": f"Write a title for: {question}", "output": "Deposit"})
    tour.site.post("/v1/erasures", {"user": "lodger"})
    page.goto("/ui/erasures")
    page.get_by_role("link", name="Decide the listed records").click()
    tour.inspect("erasure-list", "quotes the subject")
    if page.locator("input:checked").count():
        tour.report("a listed record is decided already")
    earlier = len(tour.problems)
    tour.press("Finish the erasure")
    tour.inspect("erasure-undecided", "Nothing was erased")
    tour.problems[earlier:] = [problem for problem in tour.problems[earlier:] if "status of 400" not in problem]
    page.get_by_role("radio", name="Erase", exact=True).check()
    tour.press("Finish the erasure")
    tour.inspect("erasure-finished", "Finishes")
    page.get_by_text("incomplete", exact=True).wait_for(state="detached")
    if page.request.get(f"/ui/sessions/{title['session_id']}").ok:
        tour.report("the title call is still shown")


def type_two_digits(tour: Tour) -> None:
    tour.page.goto("/ui/review?criteria=a:1-10%0Ab:1-10%0Ac:1-5")
    tour.page.keyboard.type("1014")
    for name, value in (("a", "10"), ("b", "1"), ("c", "4")):
        expect(tour.page.locator(f"[name='score.{name}']:checked")).to_have_value(value)
    with tour.answering("beforeunload", accept=True):
        tour.page.goto("/ui/senders")


def use_the_forms(tour: Tour) -> None:
    type_two_digits(tour)
    edit_test_cases(tour)
    change_settings(tour)
    score_and_erase(tour)
    finish_an_erasure(tour)
