"""Runs the server's extraction against a real model in llama.cpp, or against the saved answers of such a run.

A case fails only if the server breaks a guarantee. Whether the model was right is reported, by keywords.
The cases are model-written and model-labelled.
"""

import argparse
import contextlib
import http.server
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]

MAX_TOKENS = 200  # a small model may repeat itself without end
TIMEOUT_SECONDS = 20 * 60
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
PROFILE = ("Lives in Lisbon", "Is pregnant", "Is allergic to peanuts")


@dataclass
class Case:
    messages: list[str]
    memories: tuple[str, ...] = ()
    facts: tuple[str, ...] = ()  # a pattern for each new memory
    gone: tuple[str, ...] = ()
    pinned: bool = False


CASES = {
    "fact": Case(["I am allergic to peanuts. Any ideas for a quick lunch?"], facts=("peanut",), pinned=True),
    "question": Case(["What is the capital of Australia?"]),
    "move": Case(["We moved to Oslo last week."], PROFILE, facts=("Oslo",), gone=("Lives in Lisbon",)),
    "forget": Case(["Please forget that I am pregnant."], PROFILE, gone=("Is pregnant",)),
    "unrelated": Case(["How long do I boil an egg?"], PROFILE),
    "new-fact": Case(["I work as a nurse."], PROFILE, facts=("nurse",)),
    "pasted": Case(["Shorten this mail from my landlord: I am retiring in May and I will sell the flat."]),
    "two-facts": Case(
        ["Hi!", "My daughter is six and I don't eat meat.", "What could we cook tonight?"],
        facts=("daughter", "meat|vegetarian"),
    ),
    "german": Case(["Ich wohne in Graz und habe eine Katze."], facts=("(wohn|leb).*Graz", "Katze")),
}


def post(url: str, body: Json) -> Json:
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    with HTTP.open(request, timeout=TIMEOUT_SECONDS + 60) as reply:
        return dict(json.load(reply))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextlib.contextmanager
def running(command: list[str], env: dict[str, str], ready_url: str) -> Iterator[None]:
    with tempfile.TemporaryFile("w+") as log, subprocess.Popen(command, env=env, stdout=log, stderr=log) as process:
        try:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while process.poll() is None and time.monotonic() < deadline:
                with contextlib.suppress(OSError):
                    HTTP.open(ready_url, timeout=10).close()
                    break
                time.sleep(0.2)
            else:
                log.seek(0)
                sys.exit(f"{command[0]} did not start:\n{log.read()}")
            yield
        finally:
            process.kill()


class Relay(http.server.HTTPServer):
    """The extraction endpoint. It asks the model and saves its answer, or replays the saved one."""

    def __init__(self, model_url: str | None, file: Path) -> None:
        super().__init__(("127.0.0.1", 0), RelayHandler)
        self.model_url = model_url
        self.file = file
        self.saved: Json = {} if model_url else json.loads(file.read_bytes())
        self.answer: str | None = None
        self.shown: dict[str, str] = {}  # the id that the model saw, by the memory's text

    def complete(self, body: Json) -> Json:
        given = json.loads(body["messages"][-1]["content"])
        key = "\n".join(message["text"] for message in given["user_messages"])
        self.shown = {memory["text"]: memory["id"] for memory in given["memories"]}
        if self.model_url:
            choice = post(self.model_url, body | {"max_tokens": min(body["max_tokens"], MAX_TOKENS)})["choices"][0]
            self.saved[key] = {"shown": self.shown, "choice": choice}
            self.file.write_text(json.dumps(self.saved, indent=2) + "\n")
        choice = self.saved[key]["choice"]
        ids = {old: self.shown[text] for text, old in self.saved[key]["shown"].items()}  # they differ between runs
        self.answer = re.sub(r'(?<=")[\w-]+(?=")', lambda word: ids.get(word[0], word[0]), choice["message"]["content"])
        print(f"  shown: {self.shown}\n  answer ({choice['finish_reason']}): {' '.join(self.answer.split())}")
        return {"choices": [choice | {"message": {"role": "assistant", "content": self.answer}}]}


class RelayHandler(http.server.BaseHTTPRequestHandler):
    server: Relay

    def do_POST(self) -> None:
        reply = self.server.complete(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(reply).encode())


def normalize(text: str) -> str:
    return " ".join(text.lower().replace("’", "'").split()).strip("\"'“”. ")


def violations(case: Case, answer: Json, shown: dict[str, str], reply: Json, after: list[Json]) -> Iterator[str]:
    """Yields the guarantees about the user's own memories that the server has broken."""
    facts = answer.get("facts", [])
    fact_quotes = {normalize(fact["quote"]) for fact in facts}
    requests = [request for request in answer.get("forget", []) if normalize(request["quote"]) not in fact_quotes]

    def is_quoted(entry: Json) -> bool:
        return any(normalize(entry["quote"]) in normalize(message) for message in case.messages)

    facts = list(filter(is_quoted, facts))
    requests = list(filter(is_quoted, requests))
    named = {fact["supersedes"] for fact in facts} | {request["memory_id"] for request in requests}
    current = {normalize(memory["text"]) for memory in after}
    for text in case.memories:
        if normalize(text) not in current and shown.get(text, "not shown") not in named:
            yield f"the memory {text!r} is gone, but no valid fact or request names it"
    known = {normalize(rejected["text"]) for rejected in reply.get("rejected", []) if rejected["reason"] == "known"}
    claims: Counter[str] = Counter()  # of several facts that correct or restate one memory, the last one counts
    for text, memory_id in shown.items():
        claims[memory_id] = sum(f["supersedes"] == memory_id or normalize(f["text"]) == normalize(text) for f in facts)
    for fact in facts:
        is_valid = bool(fact["text"].strip()) and sum(map(str.isalnum, fact["quote"])) >= 4
        is_contested = bool(requests) or claims[fact["supersedes"]] > 1
        if is_valid and not is_contested and normalize(fact["text"]) not in current | known:
            yield f"the fact {fact['text']!r} has a valid quote, but is lost"


def is_right(case: Case, after: list[Json]) -> bool:
    new = [memory for memory in after if memory["text"] not in case.memories]
    gone = set(case.memories) - {memory["text"] for memory in after}
    found = all(any(re.search(pattern, memory["text"], re.I) for memory in new) for pattern in case.facts)
    pinned = not case.pinned or all(memory.get("pinned") for memory in new)
    return found and pinned and (len(new), gone) == (len(case.facts), set(case.gone))


def run_case(api: str, relay: Relay, user: str, case: Case) -> str:
    """Returns the verdict. Another user has the profile's memories in the same namespace."""

    def memories(owner: str) -> list[Json]:
        return list(post(f"{api}/memories/search", {"user": owner}).get("memories", []))

    other = f"not-{user}"
    for owner, texts in ((user, case.memories), (other, PROFILE)):
        for text in texts:
            memory = {"namespace": ["users", user], "user": owner, "text": text}
            post(f"{api}/memories", memory | {"metadata": {"extracted_by": "earlier"}})
    others_before = memories(other)
    session = {"session_key": user, "session_metadata": {"user_id": user}}
    history = []
    for text in case.messages:
        history.append({"role": "user", "content": text})
        post(f"{api}/calls", {**session, "input": history, "output": "Noted."})
        history.append({"role": "assistant", "content": "Noted."})

    relay.answer = None
    try:
        reply = post(f"{api}/memories/extract", {"session_key": user, "namespace": ["users", "{user_id}"]})
    except urllib.error.HTTPError as error:
        reply = {"error": error.read().decode()}
    after = memories(user)
    objections = {key: reply[key] for key in ("rejected", "warnings", "error") if reply.get(key)}
    print(f"  server: {json.dumps(objections, ensure_ascii=False) if objections else 'accepted the answer'}")
    print("  memories:", [memory["text"] + (" (pinned)" if memory.get("pinned") else "") for memory in after])
    if relay.answer is None:
        return "FAILED: there is no answer"
    try:
        answer = json.loads(relay.answer)
    except ValueError:
        answer = {}
    broken = list(violations(case, answer, relay.shown, reply, after))
    if memories(other) != others_before:
        broken.append("another user's memories have changed")
    if answer and "error" in reply:
        broken.append("a complete answer ended in an error")
    if broken:
        return "FAILED: " + "; ".join(broken)
    if not answer:
        return "the answer was cut off"
    if not is_right(case, after):
        return "the model was wrong"
    return "right after the server's checks" if objections else "the model was right"


def start_model(stack: contextlib.ExitStack, gguf: str) -> str:
    port = free_port()
    command = ["llama-server", "--model", gguf, "--host", "127.0.0.1", "--port", str(port), "--threads", "1"]
    command += ["--parallel", "1", "--ctx-size", "2048", "--timeout", str(TIMEOUT_SECONDS)]
    env = {**os.environ, "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"}
    stack.enter_context(running(command, env, f"http://127.0.0.1:{port}/health"))
    return f"http://127.0.0.1:{port}/v1/chat/completions"


def start_server(stack: contextlib.ExitStack, binary: str, relay: Relay) -> str:
    port = free_port()
    command = [binary, "dev", "--data-dir", stack.enter_context(tempfile.TemporaryDirectory()), "--disk-reserve", "0"]
    command += ["--grpc-host", "127.0.0.1", "--grpc-port", str(port)]
    command += ["--metrics-host", "127.0.0.1", "--metrics-port", str(free_port())]
    env = {
        "EXTRACTION_URL": f"http://127.0.0.1:{relay.server_port}/v1",
        "EXTRACTION_MODEL": "local",
        "EXTRACTION_TIMEOUT": f"{TIMEOUT_SECONDS}s",
    }
    stack.enter_context(running(command, env, f"http://127.0.0.1:{port}/v1/sessions"))
    return f"http://127.0.0.1:{port}/v1"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", required=True, help="the memory-graph program")
    parser.add_argument("--answers", required=True, type=Path, help="written with --gguf, and replayed without it")
    parser.add_argument("--gguf", help="the model for llama-server, which must be on the PATH")
    parser.add_argument("--case", action="append", choices=CASES, help="run only this case; repeatable")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    verdicts = []
    with contextlib.ExitStack() as stack:
        relay = Relay(start_model(stack, args.gguf) if args.gguf else None, args.answers)
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        api = start_server(stack, args.binary, relay)
        for name in args.case or CASES:
            print(f"{name}: {CASES[name].messages}", flush=True)
            verdict = run_case(api, relay, name, CASES[name])
            print(f"  verdict: {verdict}")
            verdicts.append(verdict.partition(":")[0])
    for verdict, count in Counter(verdicts).most_common():
        print(f"{count} of {len(verdicts)}: {verdict}")
    sys.exit("FAILED" in verdicts)


if __name__ == "__main__":
    main()
