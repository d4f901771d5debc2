"""The real SDKs against a WebSocket server that plays the scripts of voice.json, which TypeScript's tests use too."""

import asyncio
import json
import os
import re
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

import agents
import openai
import pytest
from agents.realtime import RealtimeAgent, RealtimeRunner
from google import genai
from openai.types.realtime import RealtimeClientEvent, RealtimeServerEvent
from pydantic import TypeAdapter
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import serve

import memory_graph
from memory_graph import Client, Recorder, _voice_openai, wrap

SCRIPTS = json.loads(Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "rpc/client/testdata/voice.json").read_text())
REALTIME, LIVE = SCRIPTS["realtime"], SCRIPTS["live"]
CONVERSATION = "a tool call, a late transcript and an interruption"
AUDIO = "U0VDUkVUQVVESU8h"


@contextmanager
def playing(script: Any, key: str, *, waits: bool = True) -> Iterator[str]:
    """Yield an address. The server waits for the client's steps without reading them. Its ids begin with the key."""

    def play(peer: Any) -> None:
        if "BidiGenerateContent" in peer.request.path:
            peer.recv()
            peer.send(json.dumps({"setupComplete": {}}))
        for step in script["steps"]:
            if event := step.get("server"):
                event = event | {"event_id": "e"} if "type" in event else event
                peer.send(re.sub(r'"r(\d)"', rf'"{key}\1"', json.dumps(event)))
            elif waits:
                peer.recv()
        if script.get("drops"):
            peer.socket.shutdown(socket.SHUT_WR)
        with suppress(ConnectionClosed):
            for _ in peer:
                pass

    with serve(play, "127.0.0.1", 0) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.socket.getsockname()[1]}"


def line(message: Any) -> str:
    content = message.get("content") or ""
    words = content if isinstance(content, str) else "".join(p.get("text") or p.get("transcript", "") for p in content)
    words += "".join(call["function"]["name"] + "()" for call in message.get("tool_calls", []))
    return f"{message['role']}: {words}"


def calls_of(graph: Client, key: str) -> list[Any]:
    """Return the calls of a session in the order of their arrival."""
    assert memory_graph.flush(120)
    (session,) = graph.list_sessions(session_key=key)["sessions"]
    nodes = graph.export(session_ids=[session["id"]])["nodes"]
    assert AUDIO not in json.dumps(nodes)
    # A response is inferred if a later history differs from it.
    assert not any(node["recording"]["inferred"] for node in nodes if node.get("response"))
    calls = graph.request("POST", "/v1/calls:query", session_id=session["id"])["calls"]
    return sorted(calls, key=lambda call: call["response_id"])


def check(graph: Client, key: str, script: Any) -> list[Any]:
    calls = calls_of(graph, key)
    responses = [call for call in calls if call["model"] != "whisper-1"]
    got = []
    for call in responses:
        context = graph.get_context(call["response_id"])
        output = line(context["output"]) if context.get("output") else ""
        got.append(
            {
                "input": [line(message) for message in context["messages"] if message["role"] != "system"],
                "output": "" if output == "assistant: " else output,
                "finish": call["finish_reason"],
                "tokens": int(call["prompt_tokens"]),
                "timed": call.get("time_to_first_token_ms") is not None,
                **({"application": True} if call["call_metadata"].get("memory_graph.role") == "application" else {}),
            }
        )
    assert got == script["calls"]
    assert graph.get_context(responses[0]["response_id"])["messages"][0] == {"role": "system", "content": "Be brief."}
    assert all(call["cost"] > 0 for call in calls if int(call["prompt_tokens"]) or call["model"] == "whisper-1")
    assert len(calls) - len(responses) == script.get("transcriptions", 0)
    assert ("before the response was complete" in responses[-1]["error"]) == bool(script.get("drops"))
    return responses


def test_the_scripts_follow_the_types_of_the_sdks() -> None:
    sent, received = TypeAdapter(RealtimeClientEvent), TypeAdapter(RealtimeServerEvent)
    for step in (step for script in REALTIME.values() for step in script["steps"]):
        (sent if "client" in step else received).validate_python({"event_id": "e"} | next(iter(step.values())))
    for step in (step for script in LIVE.values() for step in script["steps"]):
        kind = genai.types.LiveClientMessage if "client" in step else genai.types.LiveServerMessage
        kind.model_validate_json(json.dumps(next(iter(step.values()))))


def follow(connection: Any, steps: list[Any]) -> None:
    for step in steps:
        if "client" in step:
            connection.send(step["client"])
        else:
            assert connection.recv().type == step["server"]["type"]


def realtime(client: Any, script: Any) -> None:
    with client.with_options(max_retries=0).realtime.connect(model="gpt-realtime") as connection:
        follow(connection, script["steps"])
        if script.get("drops"):
            connection.recv()


async def async_realtime(client: Any, script: Any) -> None:
    async with client.realtime.connect(model="gpt-realtime") as connection:
        for step in script["steps"]:
            await (connection.send(step["client"]) if "client" in step else connection.recv())
        if script.get("drops"):
            await anext(aiter(connection))


def openai_client(address: str, aio: bool = False) -> Any:
    return (openai.AsyncOpenAI if aio else openai.OpenAI)(api_key="none", base_url=f"http://{address}")


@pytest.mark.parametrize("aio", [False, True])
@pytest.mark.parametrize("name", REALTIME)
def test_realtime(name: str, aio: bool, graph: Client, key: str, caplog: pytest.LogCaptureFixture) -> None:
    script = REALTIME[name]
    with playing(script, key) as address, pytest.raises(ConnectionClosed) if script.get("drops") else nullcontext():
        client = wrap(wrap(openai_client(address, aio), graph), graph)
        with memory_graph.session(key, metadata={"user_id": key}):
            asyncio.run(async_realtime(client, script)) if aio else realtime(client, script)
    check(graph, key, script)
    assert [record.message for record in caplog.records if record.name == "memory_graph"] == []


def test_a_call_waits_for_a_transcript_only_so_long(graph: Client, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_voice_openai.Realtime, "wait_seconds", 0.01)
    steps = REALTIME[CONVERSATION]["steps"][:7]
    recorder, submitted = Recorder(graph), threading.Event()
    monkeypatch.setattr(recorder, "_submit", lambda _: submitted.set())
    with playing({"steps": steps}, key) as address:
        with wrap(openai_client(address), recorder).realtime.connect(model="m") as connection:
            follow(connection, steps)
            assert submitted.wait(120)


def test_connections_without_a_key_are_apart_and_unwrapped_ones_unrecorded(graph: Client, key: str) -> None:
    script, recorder = REALTIME[CONVERSATION], Recorder(graph)
    for name in "abc":
        with playing(script, key + name) as address:
            realtime(openai_client(address) if name == "c" else wrap(openai_client(address), recorder), script)
    assert recorder.flush(120) and recorder.recorded == 10
    assert len({graph.get_context(f"{key}{name}{turn}")["session_id"] for name in "ab" for turn in "123"}) == 2


@pytest.mark.parametrize("name", LIVE)
def test_live(name: str, graph: Client, key: str, caplog: pytest.LogCaptureFixture) -> None:
    script = LIVE[name]

    async def talk(address: str) -> None:
        client = genai.Client(api_key="none", http_options={"base_url": f"http://{address}"})
        client._api_client._websocket_base_url = lambda *_: f"ws://{address}"  # the SDK assumes TLS
        client._api_client._websocket_ssl_ctx = {}
        config = {"system_instruction": "Be brief.", "input_audio_transcription": {}}
        live = wrap(wrap(client, graph, session_key=key), graph, session_key=key).aio.live
        async with live.connect(model="gemini-2.5-flash-native-audio-preview-12-2025", config=config) as session:
            for step in [*script["steps"], *[{}] * script.get("drops", 0)]:
                if "client" not in step:
                    await anext(session.receive())
                    continue
                ((method, body),) = filter(lambda m: m[1], genai.types.LiveClientMessage(**step["client"]))
                await getattr(session, "send_" + method)(**{name: v for name, v in body if v is not None})

    with (
        playing(script, key) as address,
        pytest.raises(genai.errors.APIError) if script.get("drops") else nullcontext(),
    ):
        asyncio.run(talk(address))
    check(graph, key, script)
    assert [record.message for record in caplog.records if record.name == "memory_graph"] == []


@pytest.mark.parametrize("wrapped", ["runner", "default client"])
def test_a_realtime_agent(wrapped: str, graph: Client, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    script = REALTIME[CONVERSATION]

    @agents.function_tool
    def weather() -> str:
        return "rain"

    async def talk(address: str) -> None:
        agent = RealtimeAgent("forecaster", tools=[weather], handoffs=[RealtimeAgent("billing")])
        runner = RealtimeRunner(agent, config={"tracing_disabled": True})
        if wrapped == "runner":
            wrap(runner, graph)
        else:
            client = wrap(openai_client(address, aio=True), graph)
            monkeypatch.setattr("agents.models._openai_shared._default_openai_client", client)
        config = {"url": f"ws://{address}/realtime", "api_key": "none"}
        async with await runner.run(context={"user_id": key}, model_config=config) as session:
            ends = 0
            async for event in session:
                ends += event.type == "agent_end"
                if ends == 3:
                    break

    with playing(script, key, waits=False) as address:
        asyncio.run(talk(address))
    assert memory_graph.flush(120)
    (session,) = graph.list_sessions(user=key)["sessions"]
    assert {call["agent"] for call in check(graph, session["metadata"]["session_key"], script)} == {"forecaster"}
