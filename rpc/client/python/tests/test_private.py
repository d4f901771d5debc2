"""session(memory=False), with a provider's real SDK, a scripted model and a real server."""

import contextvars
from typing import Any

import pytest
import test_wrap_memory
from test_wrap import sdk
from test_wrap_memory import FACT, remembering, seen
from test_wrap_recall import recording_recalls

import memory_graph
from memory_graph import Client, session

assistant = test_wrap_memory.assistant
fact = test_wrap_memory.fact


def ask(client: Any, text: str = "Hi") -> bool:
    """Make a call, and report whether the model got the user's memory."""
    client.responses.create(model="m", input=text)
    return FACT in seen[-1]["input"]


def mark_of(graph: Client, key: str) -> str | None:
    assert memory_graph.flush(120)
    (summary,) = graph.list_sessions(session_key=key)["sessions"]
    return graph.request("GET", f"/v1/sessions/{summary['id']}")["metadata"].get("memory")


def test_a_private_chat_and_its_nested_blocks_are_marked(assistant: str, graph: Client, key: str, fact: str) -> None:
    client = remembering(sdk("openai", assistant), graph)
    nested: dict[str, Any] = {
        "-key": {},
        "-on": {"memory": True, "metadata": {"memory": "on"}},
        "-user": {"metadata": {"user_id": "other"}},
    }
    with session(key, metadata={"user_id": key}, memory=False):
        assert not ask(client)
        for suffix, options in nested.items():
            with session(key + suffix, **options):
                assert not ask(client)
    with session(key + "-later", metadata={"user_id": key}):
        assert ask(client)
    assert [mark_of(graph, key + suffix) for suffix in ("", *nested, "-later")] == ["off"] * 4 + [None]


@pytest.mark.parametrize(
    ("of_wrap", "of_block"),
    [({}, {"memory": False}), ({}, {"metadata": {"memory": False}}), ({"metadata": {"memory": "OFF"}}, {})],
)
def test_a_private_chat_sends_no_recall(assistant: str, key: str, of_wrap: Any, of_block: Any) -> None:
    with recording_recalls() as (recorder, recalls):
        client = remembering(sdk("openai", assistant), recorder, **of_wrap)
        with session(key, metadata={"user_id": key}), session(**of_block):
            assert not ask(client)
        assert recalls == []


def test_work_that_outlives_a_private_block_stays_private_for_its_user(assistant: str, graph: Client, key: str) -> None:
    client = remembering(sdk("openai", assistant), graph)
    with session(key, metadata={"user_id": key}, memory=False):
        context = contextvars.copy_context()

    def serve(user: str) -> None:
        with session(user + "-later", metadata={"user_id": user}):
            ask(client)

    for user, mark in ((key, "off"), (key + "-other", None)):
        context.run(serve, user)
        assert mark_of(graph, user + "-later") == mark


def test_memory_of_a_block_is_a_boolean() -> None:
    with pytest.raises(TypeError, match="True or False"):
        session("k", memory="off")
