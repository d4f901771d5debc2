#!/usr/bin/env python3
"""Fill a new server with 90 days of a RAG agent's traces, and print what a call and a read cost at N and 10 N calls.

    growth.py --binary bin/memory-graph --port 26000 --data DIR [--calls N]

DIR holds the published data sets; the text comes from arena-hard-v0.1. The server runs on one core, listens on
127.0.0.1, on PORT and PORT + 1, and keeps its data in a temporary directory. Linux only.

A session has a user, a team and two turns. A turn is one OpenInference trace: an agent span, an embedding, a retrieval
of four documents, a model call, a tool run and a second model call. Every second turn gets a score. The traces are
seeded and arrive in order of time, so the first N calls are the first nine days.

cpu_ms_per_call         server CPU for the calls since the previous measurement, with indexing and compactions
written_bytes_per_call  what the server passed to write system calls meanwhile: log, flushes and compactions
store_bytes_per_call    the store's files after `cluster compact`
NAME_cpu_ms             server CPU for one read, the median of three, each after a write
erasure_written_bytes   written from the request to the receipt, for a user with three sessions at either size

The last line of the output has all figures as JSON. A run whose totals are wrong prints no figure.
"""

import argparse
import json
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from server import Server
from spans import attribute, digest, export_request, flattened, span, text

MODELS = ["gpt-4o", "gpt-4o-mini", "gpt-4.1"]
PROMPT_TOKENS, COMPLETION_TOKENS = 1000, 50
SECOND = 10**9
DAYS, TURNS, TEAMS, USERS = 90, 2, 10, 500
CALLS_PER_SESSION = 2 * TURNS
SESSIONS_PER_BATCH = 42  # 504 spans; an exporter's full batch has 512
ERASED_SESSIONS = 3
SYSTEM = {"role": "system", "content": "Answer from the documents. Look up the account before you promise anything."}
READS = {  # the path, and the member of the reply that must not be empty
    "sessions_by_cost": ("/v1/session-summaries?order_by=cost&limit=50", "sessions"),
    "usage_by_metadata": ("/v1/usage?group_by=call_metadata.team", "rows"),
    "score_sources": ("/v1/score-sources?name=helpful", "sources"),
    "usage_by_model": ("/v1/usage?group_by=model", "rows"),
}

Attributes = dict[str, str | bytes | int]
Object = dict[str, object]
Figures = dict[str, float]


class Corpus:
    """Questions, a knowledge base of 2,000 passages, and lines from which answers are drawn."""

    def __init__(self, root: Path) -> None:
        files = sorted(root.glob("arena-hard-v0.1/model_answer/*.jsonl"))
        if not files:
            sys.exit(f"--data must be the directory of the published data sets: {root} has no arena-hard-v0.1")
        chats = [json.loads(line)["messages"] for file in files for line in file.read_bytes().splitlines()]
        answers = "\n".join(chat[-1]["content"]["answer"] for chat in chats)
        self.questions: list[str] = [chat[-2]["content"][:200] for chat in chats]
        self.passages = [answers[i : i + 600] for i in range(0, 2000 * 600, 600)]
        self.lines = [line for line in answers.splitlines() if 60 <= len(line) <= 200]


@dataclass
class Batch:
    spans: list[bytes] = field(default_factory=list)
    scores: list[Object] = field(default_factory=list)


class Session:
    """One conversation, which depends only on its number, user and start."""

    def __init__(self, corpus: Corpus, number: int, user: str | None, start: int) -> None:
        self.corpus, self.key, self.now, self.random = corpus, f"session-{number}", start, random.Random(number)
        self.model = MODELS[number % len(MODELS)]
        self.messages: list[Object] = [dict(SYSTEM)]
        self.scope: Attributes = {
            "session.id": self.key,
            "user.id": user or f"user-{self.random.randrange(USERS)}",
            "metadata": text({"team": f"team-{number % TEAMS}", "plan": self.random.choice(["free", "pro"])}),
        }

    def add_turn(self, batch: Batch, turn: int) -> None:
        trace, root, start = digest(16, self.key, turn), digest(8, self.key, turn), self.now
        question = self.random.choice(self.corpus.questions)
        answer = " ".join(self.random.sample(self.corpus.lines, 4))
        for name, attributes in self.steps(question, answer):
            own = digest(8, self.key, turn, name)
            batch.spans.append(span(trace, own, root, name, self.now, self.now + SECOND, attributes))
            self.now += 2 * SECOND
        agent = self.encode("AGENT", {"agent.name": "support", "input.value": question, "output.value": answer})
        batch.spans.append(span(trace, root, None, "agent", start, self.now, agent))
        if turn % 2:
            at, value = datetime.fromtimestamp(self.now // SECOND, UTC).isoformat(), int(self.random.random() < 0.8)
            batch.scores.append({"name": "helpful", "value": value, "trace_id": trace.hex(), "timestamp": at})

    def steps(self, question: str, answer: str) -> Iterator[tuple[str, list[bytes]]]:
        """Yield the name and the attributes of each span below the agent's."""
        embedding: Attributes = {"embedding.model_name": "text-embedding-3-small", "llm.token_count.prompt": 40}
        yield "embed", self.encode("EMBEDDING", embedding)

        found = self.random.sample(range(len(self.corpus.passages)), 4)
        retrieval: Attributes = {"input.value": question}
        for rank, n in enumerate(found):
            document = {"id": f"kb-{n}", "content": self.corpus.passages[n], "metadata": f'{{"source":"kb/{n}.md"}}'}
            retrieval |= {f"retrieval.documents.{rank}.document.{k}": v for k, v in document.items()}
        yield "retrieve", self.encode("RETRIEVER", retrieval)

        prompt = "\n\n".join([*(self.corpus.passages[n] for n in found), question])
        self.messages.append({"role": "user", "content": prompt})
        call_id, arguments = "call_" + self.random.randbytes(8).hex(), f'{{"id":{self.random.randrange(10**6)}}}'
        tool_call = {"id": call_id, "function": {"name": "get_account", "arguments": arguments}}
        yield "plan", self.call({"role": "assistant", "tool_calls": [tool_call]})

        result = json.dumps({"note": self.random.choice(self.corpus.lines)})
        self.messages.append({"role": "tool", "tool_call_id": call_id, "content": result})
        run: Attributes = {"tool.name": "get_account", "tool.id": call_id}
        yield "get_account", self.encode("TOOL", run | {"input.value": arguments, "output.value": result})

        yield "answer", self.call({"role": "assistant", "content": answer})

    def call(self, reply: Object) -> list[bytes]:
        history = [flattened(f"llm.input_messages.{i}", m) for i, m in enumerate(self.messages)]
        self.messages.append(reply)
        values: Attributes = {
            "llm.model_name": self.model,
            "llm.token_count.prompt": PROMPT_TOKENS,
            "llm.token_count.completion": self.random.randint(1, 2 * COMPLETION_TOKENS),
        }
        return [*self.encode("LLM", values), *history, flattened("llm.output_messages.0", reply)]

    def encode(self, kind: str, values: Attributes) -> list[bytes]:
        return [attribute(k, v) for k, v in ({"openinference.span.kind": kind} | self.scope | values).items()]


def batches(corpus: Corpus, numbers: range, total: int, erased_user: str) -> Iterator[Batch]:
    """Yield some of total sessions. The erased user's are spread evenly among them."""
    period = DAYS * 86400 * SECOND
    first_day = int(time.time()) // 86400 * 86400 * SECOND - period
    users = {numbers[len(numbers) * i // ERASED_SESSIONS]: erased_user for i in range(ERASED_SESSIONS)}
    for i in range(0, len(numbers), SESSIONS_PER_BATCH):
        batch = Batch()
        for n in numbers[i : i + SESSIONS_PER_BATCH]:
            session = Session(corpus, n, users.get(n), first_day + period * n // total)
            for turn in range(TURNS):
                session.add_turn(batch, turn)
        yield batch


def written_bytes(server: Server) -> int:
    counters = dict(line.split(": ") for line in Path(f"/proc/{server.process.pid}/io").read_text().splitlines())
    return int(counters["wchar"])


def wait_until_idle(server: Server) -> None:
    """Return after a second in which the server wrote next to nothing, or after two minutes."""
    for _ in range(120):
        before = written_bytes(server)
        time.sleep(1)
        if written_bytes(server) - before < 10_000:
            return


def send_batch(server: Server, batch: Batch) -> None:
    if reply := server.send("/v1/traces", export_request(batch.spans), "application/x-protobuf"):
        sys.exit(f"spans were not stored whole: {reply[:500]!r}")
    for result in server.json("/v1/scores/batch", {"scores": batch.scores})["results"]:
        if result.get("error"):
            sys.exit(f"a score was refused: {result['error']}")


def measure_ingestion(server: Server, traffic: Iterator[Batch], calls: int) -> Figures:
    recorded, cpu, written = server.recorded_calls(), server.cpu(), written_bytes(server)
    for batch in traffic:
        send_batch(server, batch)
    if (recorded := server.recorded_calls() - recorded) != calls:
        sys.exit(f"{calls} calls were sent, but usage counts {recorded}")
    wait_until_idle(server)
    return {
        "cpu_ms_per_call": (server.cpu() - cpu) / calls,
        "written_bytes_per_call": (written_bytes(server) - written) / calls,
    }


def measure_read(server: Server, path: str, member: str) -> float:
    costs: list[float] = []
    for _ in range(3):
        server.json("/v1/sessions", {})  # a live server is never read twice at one revision
        cpu = server.cpu()
        if not server.json(path).get(member):
            sys.exit(f"{path} returned no {member}")
        costs.append(server.cpu() - cpu)
    return statistics.median(costs)


def measure_store(server: Server, store: Path) -> int:
    server.send("/v1/cluster/compact", b"{}")
    wait_until_idle(server)
    size = sum(file.stat().st_size for file in store.rglob("*") if file.is_file() and file.suffix != ".log")
    return size or sys.exit(f"{store} has no files")


def measure_erasure(server: Server, user: str) -> Figures:
    sessions = f"/v1/session-summaries?metadata[user_id]={user}"
    if len(server.json(sessions).get("sessions", [])) != ERASED_SESSIONS:
        sys.exit(f"{user} does not have {ERASED_SESSIONS} sessions")
    cpu, written, deadline = server.cpu(), written_bytes(server), time.monotonic() + 1800
    erasure = server.json("/v1/erasures", {"metadata_key": "user_id", "metadata_value": user})
    while not erasure.get("receipt") and time.monotonic() < deadline:
        time.sleep(0.5)
        erasure = server.json(f"/v1/erasures/{erasure['erasure_id']}")
    figures = {"erasure_cpu_ms": server.cpu() - cpu, "erasure_written_bytes": written_bytes(server) - written}
    if not erasure.get("receipt") or server.json(sessions).get("sessions"):
        sys.exit(f"{user} was not erased: {erasure}")
    return figures


def measure(server: Server, store: Path, corpus: Corpus, sessions: int) -> Iterator[Figures]:
    """Yield the figures at a number of sessions, and at ten times as many."""
    for numbers in range(sessions), range(sessions, 10 * sessions):
        calls, user = numbers.stop * CALLS_PER_SESSION, f"erased-{numbers.stop}"
        traffic = batches(corpus, numbers, 10 * sessions, user)
        figures = {"calls": calls} | measure_ingestion(server, traffic, len(numbers) * CALLS_PER_SESSION)
        figures |= {f"{name}_cpu_ms": measure_read(server, *read) for name, read in READS.items()}
        figures["store_bytes_per_call"] = measure_store(server, store) / calls
        figures |= measure_erasure(server, user)
        yield {name: round(value, 2) for name, value in figures.items()}


def parser() -> argparse.ArgumentParser:
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--binary", required=True)
    p.add_argument("--port", required=True, type=int)
    p.add_argument("--calls", type=int, default=2000, metavar="N", help="default: 2000; at least 100")
    p.add_argument("--data", type=Path, required=True, metavar="DIR")
    p.add_argument("flags", nargs="*", help="after --: further flags of the server")
    return p


def main() -> None:
    a = parser().parse_args()
    if a.calls < 100:
        parser().error("--calls must be at least 100")
    corpus = Corpus(a.data)
    with tempfile.TemporaryDirectory(prefix="growth-") as directory:
        server = Server(a.binary, a.port, directory, flags=a.flags)
        try:
            small, large = measure(server, Path(directory, "data", "store"), corpus, a.calls // CALLS_PER_SESSION)
        finally:
            server.stop()
    ratio = {name: round(large[name] / small[name], 2) for name in small}
    print(f"{'':26}{'N':>16}{'10 N':>16}{'ratio':>8}")
    for name in small:
        digits = 2 if "cpu_ms" in name else 0
        print(f"{name:26}{small[name]:16,.{digits}f}{large[name]:16,.{digits}f}{ratio[name]:8.2f}")
    print(json.dumps({"small": small, "large": large, "ratio": ratio}))


if __name__ == "__main__":
    main()
