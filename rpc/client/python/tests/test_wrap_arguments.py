"""What `wrap` refuses: a user, and other arguments for a client that is already wrapped."""

from typing import Any

import pytest
from langchain_openai import ChatOpenAI
from test_wrap import run, sdk

import memory_graph
from memory_graph import Client, Recorder, wrap


def metadata_of(graph: Client, call: str) -> dict[str, str]:
    assert memory_graph.flush(120)
    return graph.get_session(graph.get_context(call)["session_id"])["metadata"]


@pytest.mark.parametrize("name", ["user", "user_id", "userId", "User-ID", "user.id", "enduser.id", "end_user"])
def test_a_user_is_refused(name: str, model: str, graph: Client) -> None:
    client = sdk("openai", model)
    for arguments in ({name: "ada"}, {"metadata": {name: "ada"}}, {"metadata": {name: None}}):
        with pytest.raises(ValueError, match="takes no user.*memory_graph.session"):
            wrap(client, graph, **arguments)
    wrap(client, graph, metadata={"user_agent": "cli", "superuser": False})


def test_an_unknown_argument_is_refused(model: str, graph: Client) -> None:
    with pytest.raises(TypeError, match="'sesion_key'"):
        wrap(sdk("openai", model), graph, sesion_key="k")


@pytest.mark.parametrize("name", ["openai chat", "anthropic copy", "google generate"])
def test_wrapping_again_needs_the_same_arguments(name: str, url: str, model: str, graph: Client, key: str) -> None:
    first: dict[str, Any] = {"to": url, "session_key": key, "metadata": {"a": 1, "b": 2}, "memory": {"limit": 3}}
    client = wrap(sdk(name, model), **first)
    assert wrap(client, **first | {"metadata": {"b": 2, "a": 1}}) is client
    changes = [
        *({"to": to} for to in (Recorder(graph), Client(url, tenant="other"))),
        *({label: "other"} for label in ("session_key", "agent", "service", "environment", "release", "tags")),
        *({"memory": memory} for memory in (False, True, {"limit": 4})),
        {"session_key": None},
        {"metadata": {"a": 1}},
        {"memory_timeout": 9},
    ]
    for change in changes:
        with pytest.raises(ValueError, match="already wrapped with other arguments"):
            wrap(client, **first | change)
    run(name, client, False, f"q-{key}")
    assert metadata_of(graph, f"q-{key}") == {"session_key": key, "a": "1", "b": "2"}


def test_the_asynchronous_side_of_a_google_client_is_the_same_client(model: str, graph: Client) -> None:
    client = wrap(sdk("google", model), graph)
    with pytest.raises(ValueError, match="already wrapped"):
        wrap(client.aio, graph, agent="other")


def test_a_refused_model_stays_unwrapped(model: str, graph: Client) -> None:
    first, second = (ChatOpenAI(model="m", base_url=model, api_key="none") for _ in range(2))
    wrap(second, graph, agent="second")
    with pytest.raises(ValueError, match="already wrapped"):
        wrap(first.with_fallbacks([second]), graph, agent="both")
    wrap(first, graph, agent="first")


def test_a_copy_is_a_new_client(model: str, graph: Client, key: str) -> None:
    recorder = Recorder(graph)
    client = wrap(sdk("openai", model), recorder, session_key=key, metadata={"app": "shop"})
    clients = {"plain": client.with_options(), "own": wrap(client.with_options(), recorder, session_key=key + "2")}
    for name, each in (clients | {"original": client}).items():
        run("openai chat", each, False, f"q-{key}-{name}")
    assert metadata_of(graph, f"q-{key}-own") == {"session_key": key + "2"}
    for name in ("plain", "original"):
        assert metadata_of(graph, f"q-{key}-{name}") == {"session_key": key, "app": "shop"}
    assert recorder.recorded == 3
