"""A session's graph, in the console and as the diagrams of `session show`."""

import subprocess
import time
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from playwright.sync_api import expect
from tour import WAIT_MS, Tour

# Each is short enough for a diagram to have it whole.
DIAGRAM_TEXTS = [
    'say "hi"]; a -> b {c} (d) |e|',
    "two\nlines\r\nend \\N \\l \\",
    "<b>bold</b> <img src=x> &lt; #9829; <br>",
    "`**md**` $$x^2$$ fa:fa-car %%{init: {}}%%",
    "direction TB; click n0 _a_ 東京 ¶°",
]


def link(tour: Tour, source: str, target: str) -> None:
    tour.site.post("/v1/edges", {"from_node_id": source, "to_node_id": target, "type": "EDGE_TYPE_REFERENCES"})


def record(tour: Tour, user: str, text: str, memory_ids: list[str]) -> Any:
    call = {
        "session_key": f"graph-{user}",
        "session_metadata": {"user": user},
        "agent": "cartographer",
        "system": "Be brief.",
        "input": f"{text} question",
        "output": f"{text} answer",
        "documents": [{"source": "atlas.md", "text": "A shared document"}],
        "memory_ids": memory_ids,
    }
    return tour.site.post("/v1/calls", call)


def erase(tour: Tour, user: str) -> None:
    """Returns when the user's records are deleted."""
    erasure = tour.site.post("/v1/erasures", {"user": user})
    headers = {"Authorization": f"Bearer {tour.site.key}"}
    deadline = time.monotonic() + WAIT_MS / 1000
    while erasure["state"] == "deleting":
        assert time.monotonic() < deadline, erasure
        erasure = tour.page.request.get(f"/v1/erasures/{erasure['erasure_id']}", headers=headers).json()


def read_a_graph(tour: Tour) -> None:
    """Follows an edge that CreateEdge made into the session of a user, who is then erased."""
    page, site = tour.page, tour.site
    gone = record(tour, "wanderer", "Private", [])
    fact = {"namespace": ["maps"], "text": "Private fact", "source_ids": [gone["prompt_id"]]}
    memory = site.post("/v1/memories", fact)["id"]
    kept = record(tour, "resident", "Public", [memory])
    link(tour, kept["response_id"], gone["response_id"])
    link(tour, gone["prompt_id"], kept["prompt_id"])

    page.goto(f"/ui/sessions/{kept['session_id']}")
    tour.click("Graph")
    address = page.url
    tour.inspect("flow", "Private fact")
    drawing = page.get_by_label("Graph of the session")
    expect(drawing.locator(".wire", has_text="REFERENCES")).to_have_count(2)
    tour.click("All edges")
    tour.inspect("graph", "Private fact")
    answer = drawing.locator(f"a[href='nodes/{kept['response_id']}']")
    far = drawing.locator(f"a[href$='at={gone['response_id']}']")
    ends = f"[data-from='{answer.get_attribute('data-card')}'][data-to='{far.get_attribute('data-card')}']"
    expect(drawing.locator(ends)).to_have_text("REFERENCES")
    far.focus()
    expect(drawing.locator(".wire.lit")).to_have_text(["REFERENCES"])
    answer.hover()
    expect(drawing.locator(".wire.lit")).to_have_count(6)
    expect(drawing.locator(".wire.lit .dotted")).to_have_count(3)
    with page.expect_navigation():
        far.click()
    expect(drawing.locator(".origin")).to_contain_text("Private answer")
    with page.expect_navigation():
        drawing.locator(".origin").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Details")

    site.post("/v1/tenants", {"name": "neighbour"})
    stranger = tour.as_user("neighbour", "admin").page
    for url, status in ((address, 404), (address.replace("/ui/", "/ui/t/default/"), 403)):
        reply = stranger.request.get(url)
        if reply.status != status or "Public" in reply.text():
            tour.report(f"another tenant gets {reply.status} from {url}")
    stranger.close()

    erase(tour, "wanderer")
    page.goto(address)
    tour.inspect("graph-after-erasure", "A shared document")
    for trace in ("Private", "wanderer", memory, gone["session_id"], gone["prompt_id"], gone["response_id"]):
        if trace in page.content():
            tour.report(f"the graph shows {trace} of an erased user")
    if page.request.get(f"/ui/sessions/{gone['session_id']}/graph").status != 404:
        tour.report("the erased session has a graph")


def follow_a_flow(tour: Tour) -> None:
    """An agent calls one tool five times. The last call fails, and another agent takes over."""
    page = tour.page
    messages: list[dict[str, Any]] = [{"role": "user", "content": "Find my booking."}]
    call = {"session_key": "flow", "system": "Be brief.", "input": messages}
    for n in range(5):
        request = {"id": f"t{n}", "type": "function", "function": {"name": "lookup", "arguments": f'{{"page": {n}}}'}}
        output = {"role": "assistant", "tool_calls": [request]}
        tour.site.post("/v1/calls", call | {"agent": "clerk", "output": output})
        result = {"role": "tool", "tool_call_id": f"t{n}", "content": f"Result {n}", "is_error": n == 4}
        messages += [output, result]
    last = tour.site.post("/v1/calls", call | {"agent": "manager", "output": "It is lost."})
    tour.site.post("/v1/scores", {"response_id": last["response_id"], "name": "helpful", "value": 0})

    page.goto(f"/ui/sessions/{last['session_id']}/graph")
    tour.inspect("flow-folded", "4 × lookup")
    drawing = page.get_by_label("Graph of the session")
    expect(page.get_by_label("Shared by the calls")).to_contain_text("Be brief.")
    expect(drawing.locator(".wire.read")).to_have_count(2)
    expect(drawing.locator(".wire.handoff")).to_have_count(1)
    expect(drawing.locator(".card", has_text="It is lost.")).to_contain_text("helpful 0")
    page.locator(".graph-bar").get_by_role("link", name="lookup").click()
    expect(page.locator(":target")).to_contain_text("Result 4")
    with page.expect_navigation():
        drawing.locator(".folded").click()
    expect(page.locator(":target")).to_contain_text("Result 0")
    expect(drawing.locator(".wire.read")).to_have_count(5)
    tour.click("All edges")
    expect(drawing.locator(".wire", has_text="RESPONDS_TO")).to_have_count(6)


def draw_diagrams(tour: Tour, binary: Path, mermaid: Path) -> None:
    """Graphviz and Mermaid must draw each text as it is."""
    browser = tour.browser.new_page()
    browser.add_script_tag(path=mermaid)
    for n, text in enumerate(DIAGRAM_TEXTS):
        call = {"session_key": f"diagram-{n}", "input": text, "error": text, "agent": text, "system": text}
        session = tour.site.post("/v1/calls", call)["session_id"]
        show = [str(binary), "session", "show", session, "--address", tour.site.url.removeprefix("http://"), "-o"]
        env = {"MEMORY_GRAPH_API_KEY": tour.site.key}
        dot = subprocess.check_output([*show, "dot"], env=env)
        picture = ElementTree.fromstring(subprocess.check_output(["dot", "-Tsvg"], input=dot))
        flowchart = subprocess.check_output([*show, "mermaid"], env=env, text=True)
        render = "async text => { document.body.innerHTML = (await mermaid.render('drawn', text)).svg }"
        browser.evaluate(render, flowchart)
        drawn = {"Graphviz": "".join(picture.itertext()), "Mermaid": browser.text_content("svg") or ""}
        for program, shown in drawn.items():
            letters = "".join(shown.split())  # Mermaid wraps lines
            if letters.count("".join(text.split())) != 4 or letters.count("HANDLED_BY") != 1:
                tour.report(f"{program} draws {text!r} as {shown[-400:]!r}")
    browser.close()
