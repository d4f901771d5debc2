"""Corrects a judge and a sheet, and runs again. Health and the comparison must name what changed the measure."""

from playwright.sync_api import expect
from tour import Tour

JUDGE = "relevance"
DATASET = "policies"
SHEET = """id,input,expected_output
returns,Policy: Returns take 30 days.,{returns}
gifts,Policy: Gifts are wrapped.,wrapped
"""


def correct_and_run_again(tour: Tour) -> None:
    """Needs traces that the judge's current version has scored."""
    upload_the_sheet(tour, returns="90 days")
    first = run_the_dataset(tour)
    score_with_a_corrected_judge(tour)
    read_the_judge_warning(tour)
    upload_the_sheet(tour, returns="30 days")
    second = run_the_dataset(tour)
    assert second != first, f"both runs are named {first}"
    read_the_item_warning(tour, first, second)
    replace_the_older_scores(tour)


def upload_the_sheet(tour: Tour, returns: str) -> None:
    page = tour.page
    page.goto(f"ui/upload?dataset={DATASET}")
    sheet = SHEET.format(returns=returns).encode()
    page.get_by_label("File:").set_input_files({"name": "a.csv", "mimeType": "text/csv", "buffer": sheet})
    tour.press("Upload")
    tour.click(f"Open {DATASET}")
    expect(page.locator(".items tbody tr")).to_have_count(2)


def run_the_dataset(tour: Tour) -> str:
    """Starts on the dataset's page, leaves the name to the console, and returns it."""
    page = tour.page
    tour.click("Run")
    page.get_by_label(JUDGE, exact=True).check()
    tour.press("Estimate cost")
    expect(page.locator("main")).to_contain_text("2 new results")
    tour.press("Start the run")
    expect(page.get_by_label("Results").locator("h2")).to_have_count(2, timeout=300_000)
    return page.locator("h1").inner_text()


def score_with_a_corrected_judge(tour: Tour) -> None:
    page = tour.page
    tour.open("Health")
    expect(page.get_by_label("What changed")).not_to_contain_text("judge changed")
    page.goto(f"ui/prompt?name={JUDGE}")
    page.get_by_text("Edit", exact=True).click()
    text = page.locator("[name=text]")
    text.fill(text.input_value() + ' Score 0 if it says "wrapped".')
    tour.press("Save version")
    page.goto(f"ui/traces?template=support&failed=0&lacks_score={JUDGE}")
    page.keyboard.type("jxjx")
    tour.press("Judge")
    tour.press("Start judging")
    expect(page.locator("#updates")).to_contain_text("2 scored")


def read_the_judge_warning(tour: Tour) -> None:
    tour.open("Health")
    warning = tour.page.get_by_label("What changed").locator(".alert.warn", has_text="judge changed")
    expect(warning).to_be_visible()
    expect(warning).to_contain_text(JUDGE)
    tour.inspect("changed-judge", "score run --replace")


def read_the_item_warning(tour: Tour, baseline: str, candidate: str) -> None:
    page = tour.page
    page.goto(f"ui/dataset-runs?dataset={DATASET}")
    page.get_by_label("Baseline").select_option(label=baseline)
    page.get_by_label("Candidate").select_option(label=candidate)
    tour.press("Compare")
    expect(page.locator(".alert.warn", has_text="1 of 2 paired items")).to_be_visible()
    tour.inspect("edited-item", "30 days")


def replace_the_older_scores(tour: Tour) -> None:
    page = tour.page
    page.goto(f"ui/judge?judge={JUDGE}&score={JUDGE}&days=all")
    page.get_by_label("Replace outdated scores").check()
    tour.press("Estimate cost")
    tour.press("Start judging")
    expect(page.locator("#updates")).to_contain_text("2 replaced")
    tour.open("Health")
    expect(page.get_by_label("What changed")).not_to_contain_text("judge changed")
