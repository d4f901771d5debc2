"""session(memory=False) and application_calls, with a provider's real SDK, a scripted model and a real server."""

import contextvars
from typing import Any

import pytest
import test_wrap_memory
from test_wrap import sdk
from test_wrap_memory import FACT, remembering, seen
from test_wrap_recall import recording_recalls

import memory_graph
from memory_graph import Client, _session_block, application_calls, session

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


def test_an_inner_block_that_makes_its_chat_private_warns_once(caplog: pytest.LogCaptureFixture) -> None:
    _session_block.warn_of_private_chat.cache_clear()
    with session("chat", memory=False), session(memory=False):
        pass
    with session("chat"), session("other", memory=False), application_calls():
        pass
    with session(metadata={"user_id": "ada"}), session("chat", memory=False):
        pass
    assert caplog.messages == []
    for key in (None, "chat"):
        with session("chat"), session(key, memory=False):
            pass
    (message,) = caplog.messages
    assert "application_calls()" in message


def test_the_applications_calls_get_no_memory_and_stay_hers(assistant: str, graph: Client, key: str, fact: str) -> None:
    client = remembering(sdk("openai", assistant), graph)
    with session(key, metadata={"user_id": key}):
        with application_calls():
            assert not ask(client, "Grade: Berlin")
            with session(tags="inner"):
                assert not ask(client, "Title: Berlin")
        assert ask(client, "I keep bees")
    assert mark_of(graph, key) is None
    assert graph.list_sessions(user=key)["sessions"][0]["usage"]["calls"] == 3
    recalled = graph.recall("Berlin bees", user=key, min_relevance=0)["text"]
    assert ("bees" in recalled, "Berlin" in recalled) == (True, False)


def test_work_that_outlives_application_calls_is_unmarked_for_another_user(
    assistant: str, graph: Client, key: str
) -> None:
    client = remembering(sdk("openai", assistant), graph)
    with session(key, metadata={"user_id": key}), application_calls():
        context = contextvars.copy_context()

    def serve(user: str) -> None:
        with session(user + "-later", metadata={"user_id": user}):
            ask(client, "I keep bees")

    for user, is_recalled in ((key, False), (key + "-other", True)):
        context.run(serve, user)
        assert memory_graph.flush(120)
        assert ("bees" in graph.recall("bees", user=user)["text"]) == is_recalled


def test_a_recall_with_an_unset_user_needs_another_scope(graph: Client) -> None:
    unset: list[Any] = [{"user": None}, {"user": None, "metadata": {}}, {"metadata": {"user_id": None, "app": "a"}}]
    for fields in unset:
        with pytest.raises(ValueError, match="user of a recall is None"):
            graph.recall("bees", **fields)
        for method in ("GET", "POST"):
            with pytest.raises(ValueError, match="user of a recall is None"):
                graph.request(method, "/v1/recall", q="bees", **fields)
    scoped: list[Any] = [{}, {"user": None, "namespace": "shared"}, {"user": None, "metadata": {"app": "a"}}]
    for fields in scoped:
        assert graph.recall("unheard", **fields)["text"] == ""


def test_memory_of_a_block_is_a_boolean() -> None:
    with pytest.raises(TypeError, match="True or False"):
        session("k", memory="off")
