"""A person's first five trials of the README's assistant, with the providers' real SDKs and a real server."""

import json
import random
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
import servers
from test_wrap import CALLS, sdk
from test_wrap_memory import remembering

import memory_graph
from memory_graph import Client, Recorder, session

FACTS = {
    "I am allergic to peanuts.": "Is allergic to peanuts",
    "I live in Lisbon.": "Lives in Lisbon",
    "I moved to Porto.": "Lives in Porto",
}
FORGET = "Forget my allergy."
SLOW = "Anything for tonight?"
seen: list[str] = []


def extract(given: Any) -> Any:
    said = [message["text"] for message in given["user_messages"]]
    ids = {memory["text"]: memory["id"] for memory in given["memories"]}
    old = ids.get("Lives in Lisbon")
    facts = [{"text": FACTS[text], "quote": text, "supersedes": old, "pinned": False} for text in said if text in FACTS]
    request = {"quote": FORGET, "memory_id": ids.get("Is allergic to peanuts"), "statement": None}
    return {"facts": facts, "forget": [request] if FORGET in said else []}


class Endpoints(servers.Model):
    """The assistant's model, the extractor, and embeddings that carry no meaning and never arrive for SLOW."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        request = json.loads(body)
        scripts = {"/completions": servers.chat, "/messages": servers.messages}
        script = next((script for path, script in scripts.items() if path in self.path), servers.gemini)
        reply, first, rest = script(uuid.uuid4().hex)
        if self.path.endswith("/embeddings"):
            if SLOW in body:
                self.rfile.read()
                return
            vectors = [[byte - 128 for byte in random.Random(text).randbytes(256)] for text in request["input"]]
            reply = {"data": [{"index": index, "embedding": vector} for index, vector in enumerate(vectors)]}
        elif request.get("model") == "extractor":
            content = json.dumps(extract(json.loads(request["messages"][-1]["content"])))
            reply["choices"] = [{"finish_reason": "stop", "message": {"role": "assistant", "content": content}}]
        else:
            seen.append(body)
        streams = request.get("stream") or "stream" in self.path
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream" if streams else "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if streams:
            self.events(first + rest)
        else:
            answer = "Tune the zither in fifths." if "my instrument" in body else "Noted."
            self.chunk(json.dumps(reply).replace(json.dumps(servers.FIRST + servers.SECOND), json.dumps(answer)))
        self.chunk("")


@pytest.fixture
def setup() -> Iterator[tuple[str, Client]]:
    with servers.model(Endpoints) as model:
        env = {"EXTRACTION_URL": model, "EXTRACTION_MODEL": "extractor", "EXTRACTION_RULES": "users/{user_id}"}
        env |= {"EMBEDDING_URL": model, "EMBEDDING_MODEL": "e"}
        with servers.memory_graph(*servers.DEV, **env) as address, Client(address, timeout=120) as graph:
            yield model, graph


def test_the_first_five_trials(setup: tuple[str, Client], caplog: Any) -> None:
    model, graph = setup
    recorder = Recorder(graph)
    clients = {name: remembering(sdk(name, model), recorder) for name in ("openai", "anthropic", "google")}

    def say(user: str, text: str, call: str = "openai chat", learn: bool = False) -> str:
        """Open a new chat, and return what the model was sent."""
        chat = uuid.uuid4().hex
        with session(chat, metadata={"user_id": user}):
            reply = CALLS[call](clients[call.split()[0]], text)
        if "helper" in call:
            with reply as stream:
                stream.until_done()
        assert memory_graph.flush(120)
        if learn:
            graph.request("POST", "/v1/memories/extract", session_key=chat, namespace=["users", "{user_id}"])
        return seen[-1]

    # What was just said is known, before any extraction.
    say("eve", "I am allergic to peanuts.")
    assert "peanuts" in say("eve", "Suggest a snack.", "google generate")
    assert "peanuts" not in say("bob", "Suggest a snack.")

    # A stream that is read after its block gets memory.
    for user in ("ada", "bob"):
        say(user, "I am allergic to peanuts.", learn=True)
    assert "Is allergic to peanuts" in say("ada", "Any dessert?", "anthropic helper")

    # A request to forget applies to its user only.
    say("ada", FORGET, "anthropic messages", learn=True)
    assert "allerg" not in say("ada", "May I eat peanuts?")
    assert "Is allergic to peanuts" in say("bob", "May I eat peanuts?")

    # A correction hides the old fact, but no unrelated answer.
    say("ada", "I live in Lisbon.", learn=True)
    assert "Lives in Lisbon" in say("ada", "Help with my instrument.", learn=True)
    say("ada", "I moved to Porto.", "google generate", learn=True)
    sent = say("ada", "Tune the zither how?")
    assert ("Lives in Porto" in sent, "Lisbon" in sent, "in fifths" in sent) == (True, False, True)

    # The facts arrive while the embedding endpoint hangs.
    assert "Lives in Porto" in say("ada", SLOW)
    assert "recalled with a warning" in caplog.text


def test_a_private_chat_is_neither_learned_nor_recalled(setup: tuple[str, Client]) -> None:
    model, graph = setup
    client = remembering(sdk("openai", model), Recorder(graph))

    def say(chat: str, text: str, memory: bool = True) -> str:
        """Send a message of Ada, extract her chat, and return what the model was sent."""
        with session(chat, metadata={"user_id": "ada"}, memory=memory):
            CALLS["openai chat"](client, text)
        assert memory_graph.flush(120)
        graph.request("POST", "/v1/memories/extract", session_key=chat, namespace=["users", "{user_id}"])
        return seen[-1]

    say("allergy", "I am allergic to peanuts.")
    assert "peanuts" not in say("private", "I live in Lisbon.", memory=False)
    sent = say("next", "Where do I live?")
    assert ("peanuts" in sent, "Lisbon" in sent) == (True, False)
    assert [memory["text"] for memory in graph.list_memories(["users", "ada"])["memories"]] == [
        "Is allergic to peanuts"
    ]

    # A mark that arrives later hides the chat's fact and its turns.
    say("move", "I moved to Porto.")
    assert "Lives in Porto" in say("before", "Hello.")
    say("move", "Keep that to yourself.", memory=False)
    assert "Porto" not in say("after", "Which city is mine?")

    # A request to forget is obeyed.
    say("private", FORGET, memory=False)
    assert "allerg" not in say("last", "May I eat peanuts?")
