"""The traces of a RAG agent, with texts from arena-hard-v0.1.

A session has a user, a team and two turns. A turn is one OpenInference trace: an agent span, an embedding, a retrieval
of four documents, a model call, a tool run and a second model call. Every second turn gets a score. The traces are
seeded.
"""

import json
import random
import sys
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
TURNS, TEAMS, USERS = 2, 10, 500
CALLS_PER_SESSION = 2 * TURNS
SESSIONS_PER_BATCH = 42  # 504 spans; an exporter's full batch has 512
SYSTEM = {"role": "system", "content": "Answer from the documents. Look up the account before you promise anything."}

Attributes = dict[str, str | bytes | int]
Object = dict[str, object]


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
