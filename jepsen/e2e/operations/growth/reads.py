"""Times the console's pages and the API's reads on a store that year.py filled."""

import re
import statistics
import time

from server import Server

REPEATS = 3
# A read that takes longer than this is requested only once.
SLOW_MS = 3000

# The name and the path of each read. A name in braces stands for an id of the latest call, and {rare_user} for
# the user with five sessions and a question of theirs.
PAGES = {
    "health": "health",
    "health of 90 days": "health?days=90",
    "what changed": "changes",
    "traces": "traces",
    "traces that failed": "traces?failed=1",
    "traces of a model": "traces?model=gpt-4o",
    "traces with a low score": "traces?score=helpful%3C0.5",
    "traces of a source": "traces?source=kb/7.md",
    "traces of a user": "traces?user=user-7",
    "traces by duration": "traces?order_by=duration",
    "traces by cost": "traces?order_by=cost",
    "filter suggestions": "known-values",
    "a trace": "traces/{trace_id}",
    "review": "review",
    "review of low scores": "review?score=helpful%3C0.5",
    "agent graph": "graph",
    "sessions": "sessions",
    "sessions by cost": "sessions?order_by=cost",
    "a session": "sessions/{session_id}",
    "calls": "calls",
    "calls by cost": "calls?order_by=cost",
    "tool calls": "tool-calls",
    "a node": "nodes/{response_id}",
    "context": "context/{response_id}",
    "why": "why/{response_id}",
    "scores": "scores?name=helpful",
    "usage": "usage",
    "cache": "cache",
    "search": "search?q=recursive+function",
    **{page: page for page in "senders prompts datasets memories quarantines settings erasures cluster".split()},
}
READS = {
    "traces of a model": "/v1/traces?limit=50&model=gpt-4o",
    "traces with a low score": "/v1/traces?limit=50&score=helpful%3C0.5",
    "traces of a rare source": "/v1/traces?limit=50&source=kb/7.md",
    "traces by cost": "/v1/traces?limit=50&order_by=cost",
    "sessions by cost": "/v1/session-summaries?limit=50&order_by=cost",
    "tool calls containing an absent text": "/v1/tool-invocations?limit=50&contains=no-such-text",
    "usage by model": "/v1/usage?group_by=model",
    "usage by session": "/v1/usage?group_by=session",
    "usage by session, 30 days": "/v1/usage?group_by=session&after=30d",
    "usage of the 50 dearest sessions": "/v1/usage?group_by=session&order_by=cost&limit=50",
    "traces of an absent tool, counted": "/v1/traces?limit=50&tool=no-such-tool&with_total=true",
    "changes": "/v1/usage/changes",
    "score sources": "/v1/score-sources?name=helpful",
    "search": "/v1/search?q=recursive+function",
    "search with a frequent user": "/v1/search?q=recursive+function&user=user-7",
    "profile of a user of five sessions": "/v1/recall?profile=true&{rare_user}",
    "search with a user of five sessions": "/v1/search?{rare_user}",
    "recall": "/v1/recall?q=recursive+function&user=user-7",
    "Langfuse's observations": "/api/public/observations?limit=50",
    "Langfuse's traces": "/api/public/traces?limit=50",
    "Langfuse's sessions": "/api/public/sessions?limit=50",
    "Langfuse's scores": "/api/public/v2/scores?limit=50",
}


def measure(server: Server, path: str) -> str:
    """Return the median time and server CPU of a read, and the size of its reply or its error."""
    times: list[float] = []
    costs: list[float] = []
    outcome = ""
    for _ in range(REPEATS):
        server.json("/v1/sessions", {})  # a live server is never read twice at one revision
        cpu = server.cpu()
        began = time.monotonic()
        try:
            outcome = f"{len(server.send(path)):,} bytes"
        except RuntimeError as error:
            outcome = str(error)
        times.append((time.monotonic() - began) * 1000)
        costs.append(server.cpu() - cpu)
        if times[-1] > SLOW_MS:
            break
    return f"{times[0]:9.0f}{statistics.median(times):9.0f}{statistics.median(costs):9.0f}  {outcome}"


def print_reads(server: Server, selected: str, rare_user: str) -> None:
    latest = server.json("/v1/calls?limit=1")["calls"][0]
    reads = {f"console: {name}": "/ui/" + path for name, path in PAGES.items()}
    reads |= {f"API: {name}": path for name, path in READS.items()}
    print(f"{'ms':44}{'first':>9}{'median':>9}{'CPU':>9}")
    for name, path in reads.items():
        if re.search(selected, name):
            print(f"{name:44}{measure(server, path.format(rare_user=rare_user, **latest))}", flush=True)
