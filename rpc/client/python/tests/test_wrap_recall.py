"""What wrap(memory=…) asks of Recall, and when a chain of responses gets the result."""

import json
import os
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import servers
import test_wrap_memory
from test_wrap import sdk
from test_wrap_memory import FACT, remembering, seen

from memory_graph import Client, Recorder, session, wrap
from memory_graph._turn import Api, Turn

assistant = test_wrap_memory.assistant
fact = test_wrap_memory.fact
listening = test_wrap_memory.listening


def test_options_narrow_the_profile_but_name_no_user(assistant: str, graph: Client, key: str, fact: str) -> None:
    graph.put_memory("Owns a kayak", namespace=["boats"], user=key)
    graph.put_memory("Owns a yacht", namespace=["boats"], user="other")
    client = sdk("openai", assistant)
    for options in ({}, {"namespace": "boats", "max_chars": 500, "limit": 3, "memories_only": True}):
        with session(key, metadata={"user_id": key}):
            llm = wrap(client.with_options(), graph, memory=options, memory_timeout=120)
            llm.responses.create(model="m", input="Hi")
    got = [[word for word in ("bees", "kayak", "yacht") if word in request["input"]] for request in seen]
    assert got == [["bees", "kayak"], ["kayak"]]
    for options in ({"user": "ada"}, {"metadata": {"user_id": "ada"}}):
        with pytest.raises(ValueError, match="only a session block names the user"):
            wrap(client, graph, memory=options)


FOLLOW_UP: Any = [
    {"role": "user", "content": "Hello"},
    {"role": "user", "content": "Suggest a snack.\n<recalled-context>\nOwns a kayak\n</recalled-context>"},
    {"role": "tool", "tool_call_id": "c1", "content": "Rain"},
    {"role": "user", "content": [{"type": "image_url", "image_url": {"url": "data:,"}}]},
    {"role": "user", "content": "a" * 50_000 + "z" * 50_000},
    {"role": "assistant", "content": "Nuts."},
    {"role": "user", "content": "Any other ideas?"},
]


@contextmanager
def recording_recalls() -> Iterator[tuple[Recorder, list[Any]]]:
    """Yield a recorder and its recalls. Its server recalls FACT."""
    recalls: list[Any] = []

    class Recalling(servers.Model):
        def do_POST(self) -> None:
            recalls.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            self.chunk(json.dumps({"text": FACT, "items": [], "warnings": []}))
            self.chunk("")

    with servers.model(Recalling) as address:
        yield Recorder(Client(address, timeout=600), max_calls=0), recalls


def follow_up(model: str, to: Client | Recorder, user: str) -> str:
    """Return the newest message as the model got it."""
    with session(user, metadata={"user_id": user}):
        remembering(sdk("openai", model), to).chat.completions.create(model="m", messages=FOLLOW_UP)
    return seen[-1]["messages"][-1]["content"]


def test_a_follow_up_is_recalled_with_the_earlier_messages(assistant: str, key: str) -> None:
    with recording_recalls() as (recorder, recalls):
        assert FACT in follow_up(assistant, recorder, key)
    kept = {"q": "Any other ideas?", "user": key, "profile": True, "exclude_session": key, "recent_messages": True}
    earlier = {"earlier_messages": ["a" * 4000 + "\n" + "z" * 4000, "Suggest a snack."]}
    assert recalls == [kept | earlier | {"omit_uuid_keys": True}]


@pytest.mark.skipif("MEMORY_GRAPH_RELEASED_BINARY" not in os.environ, reason="needs the last release's binary")
def test_the_last_release_gives_memory(assistant: str, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MEMORY_GRAPH_BINARY", os.environ["MEMORY_GRAPH_RELEASED_BINARY"])
    with servers.memory_graph(*servers.DEV) as address, Client(address, timeout=120) as released:
        released.put_memory(FACT, key=str(uuid.uuid4()), user=key)
        assert FACT in follow_up(assistant, Recorder(released, max_calls=0), key)


@pytest.mark.parametrize(
    ("api", "name", "said", "result"),
    [
        ("anthropic", "messages", {"role": "user", "content": "Hi"}, {"type": "tool_result", "text": "Rain"}),
        ("gemini", "contents", {"parts": [{"text": "Hi"}]}, {"functionResponse": {"name": "weather"}, "text": "Rain"}),
    ],
)
def test_a_tool_result_in_a_user_message_is_no_earlier_message(api: Api, name: str, said: Any, result: Any) -> None:
    turn = Turn.of(api, {name: [said, {"role": "user", "content": [result]}, said]})
    assert turn
    assert list(turn.earlier_texts()) == ["Hi"]


def test_a_chain_gets_a_block_only_if_its_latest_lacks_an_item(
    listening: str, graph: Client, key: str, fact: str
) -> None:
    stream = remembering(sdk("openai", listening), graph).responses.stream

    def step(has_block: bool, previous: str | None, **more: Any) -> str:
        request = {"model": "m", "input": f"q-{key}-{len(seen)}", "previous_response_id": previous, **more}
        # The model takes its id from the last `q-…` in the request.
        with session(key, metadata={"user_id": key}), stream(**request, extra_body={"id": request["input"]}) as events:
            assert (FACT in seen[-1]["input"]) == has_block
            return events.get_final_response().id

    first = step(True, None)
    latest = step(False, step(False, first))
    step(True, "unknown")
    step(True, step(True, latest, truncation="auto"))
    step(True, latest, context_management=[{"type": "compaction"}])
    for text in ("Likes tea", "Likes coffee", "Likes tea"):
        graph.put_memory(text, key=key, user=key)
        latest = step(False, step(True, latest))
    step(True, first)
