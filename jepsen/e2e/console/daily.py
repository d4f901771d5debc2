"""What only a browser shows of the daily pages: the questions before a loss, the filters on a phone, the period."""

from playwright.sync_api import expect
from tour import VIEWS, Tour

PHONE_WIDTH = 375
PHONE_HEIGHT = 667
# The top of the first trace leaves room for its question and answer.
MAX_FIRST_TRACE_Y = 450


def use_the_daily_pages(tour: Tour) -> None:
    keep_a_typed_correction(tour)
    keep_a_refused_review(tour)
    fold_the_filters(tour)
    keep_the_period(tour)
    remove_a_label(tour)


def keep_a_typed_correction(tour: Tour) -> None:
    page = tour.page
    correction = page.get_by_label("Correction")
    page.goto("/ui/review?criteria=depth:1-5")
    tour.click("Next")  # nothing is typed, so it does not ask
    page.keyboard.type("eTyped")
    with tour.answering("confirm", accept=False):
        page.get_by_role("link", name="Next", exact=True).click()
    with tour.answering("beforeunload", accept=False):
        page.get_by_label("Main").get_by_role("link", name="Health").click(no_wait_after=True)
    expect(correction).to_have_value("Typed")
    with tour.answering("confirm", accept=True), page.expect_navigation():
        page.keyboard.press("]")
    expect(page.locator("#progress")).to_contain_text("3 of")
    expect(correction).to_be_empty()


def keep_a_refused_review(tour: Tour) -> None:
    user = tour.as_user("default", "writer")
    user.problems = []  # the browser logs the refusal
    user.page.goto("/ui/review?criteria=depth:1-5")
    user.page.get_by_label("Comment").fill("Without a score")
    user.press("Save")
    expect(user.page.get_by_role("alert")).to_contain_text("belongs to a score")
    with user.answering("confirm", accept=True):
        user.click("Next")
    user.page.close()
    tour.problems += [problem for problem in user.problems if "status of 400" not in problem]


def fold_the_filters(tour: Tour) -> None:
    page = tour.page
    toggle = page.get_by_text("Filters", exact=True)
    model = page.get_by_label("Model", exact=True)
    page.set_viewport_size({"width": PHONE_WIDTH, "height": PHONE_HEIGHT})
    page.goto("/ui/traces")
    expect(model).to_be_hidden()
    first = page.locator("tbody tr").first.bounding_box()
    assert first and first["y"] < MAX_FIRST_TRACE_Y, f"on a phone, the first trace is at {first}"
    page.get_by_label("Dataset", exact=True).fill("phone")
    expect(page.get_by_label("Skip duplicates")).to_be_visible()
    toggle.click()
    model.fill("no-such-model")
    tour.press("Filter")
    expect(page.get_by_label("Active filters")).to_contain_text("no-such-model")
    expect(model).to_be_hidden()
    toggle.click()
    tour.inspect("traces-unfolded", "No trace matches")
    page.set_viewport_size({"width": VIEWS[0][1], "height": 900})
    page.goto("/ui/traces")
    expect(model).to_be_visible()
    expect(toggle).to_be_hidden()


def keep_the_period(tour: Tour) -> None:
    tour.open("Health")
    tour.click("90 days")
    for report in ("Usage", "Cache", "Health"):
        tour.click(report)
        expect(tour.page.get_by_label("Range").locator("[aria-current]")).to_have_text("90 days")


def remove_a_label(tour: Tour) -> None:
    page = tour.page
    tour.site.post("/v1/prompts", {"name": "retired", "text": "Hello", "labels": ["production"]})
    page.goto("/ui/prompt?name=retired")
    page.get_by_text("Remove production").click()
    tour.inspect("prompt-remove-label", "Remove this label?")
    tour.press("Remove the label")
    expect(page.get_by_text("Remove production")).to_have_count(0)
