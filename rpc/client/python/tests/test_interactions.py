"""Gemini's Interactions API, with Google's real SDK, a scripted model and a real server."""

import asyncio
import json
import os
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import servers
from test_wrap import SYSTEM, both, recorded, sdk, user
from test_wrap_memory import FACT, nodes, remembering

from memory_graph import Client, session

ANSWER = "No rain.\nLooking."
QUESTION = {"type": "text", "text": "Rain?"}
STEP = {"type": "user_input", "content": [QUESTION]}
RESULT = {"type": "function_result", "call_id": "c1", "name": "look", "result": "Blue."}
seen: list[Any] = []


class Gemini(servers.Model):
    """The model `fails` sends an error after its first word, and `long` needs one continuation."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        seen.append(request)
        text = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "rpc/client/testdata/interaction.json").read_text()
        whole, events = json.loads(text.replace("ID", uuid.uuid4().hex)).values()
        if request["model"] == "fails":
            events[3:] = [{"event_type": "error", "error": {"message": "overloaded"}}]
        if request["model"] == "long" and "continuation_token" not in request:
            whole |= {"status": "requires_continuation", "continuation_token": "dA==", "steps": whole["steps"][:1]}
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream" if request.get("stream") else "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if request.get("stream"):
            self.events([*events, "[DONE]"])
        else:
            self.chunk(json.dumps(whole))
        self.chunk("")


@pytest.fixture(scope="module")
def gemini() -> Iterator[str]:
    with servers.model(Gemini) as address:
        yield address


@pytest.fixture
def llm(gemini: str, graph: Client, key: str) -> Iterator[Any]:
    seen.clear()
    graph.put_memory(FACT, user=key)
    with session(key, metadata={"user_id": key}):
        yield remembering(remembering(sdk("google", gemini), graph), graph)


@both
@pytest.mark.parametrize("stream", [False, True])
def test_an_interaction_is_recorded(stream: bool, aio: bool, llm: Any, graph: Client, key: str) -> None:
    request = {"model": "m", "input": "Rain?", "system_instruction": "Be brief.", "stream": stream}

    async def ask() -> Any:
        reply = await llm.aio.interactions.create(**request)
        return [event async for event in reply] if stream else reply

    list(asyncio.run(ask()) if aio else llm.interactions.create(**request))
    context, response = recorded(graph, key)
    assert FACT in seen[0]["input"]
    assert context["messages"] == [SYSTEM, user(seen[0]["input"])]
    assert (response["content"], response["metadata"]["finish_reason"]) == (ANSWER, "tool_calls")
    assert context["output"]["reasoning_content"] == "Check it."
    assert context["output"]["tool_calls"][0]["function"] == {"name": "look", "arguments": '{"at":"sky"}'}
    assert [int(response["token_usage"][kind + "_tokens"]) for kind in ("prompt", "completion")] == [100, 10]


@pytest.mark.parametrize("given", [QUESTION, [QUESTION], [STEP]])
def test_each_form_of_input_gets_memory(given: Any, llm: Any, graph: Client, key: str) -> None:
    llm.interactions.create(model="m", input=given)
    (step,) = seen[0]["input"]
    assert (step["type"], step["content"][0]) == ("user_input", QUESTION)
    assert FACT in step["content"][1]["text"]
    assert [node["prompt"]["content"] for node in nodes(graph, key, "PROMPT")] == ["Rain?"]


def test_a_chain_has_its_whole_context_and_one_block(llm: Any, graph: Client, key: str) -> None:
    reply = llm.interactions.create(model="m", input="Rain?")
    for given in ([RESULT], "Thanks."):
        reply = llm.interactions.create(model="m", input=given, previous_interaction_id=reply.id)
    assert [FACT in str(request) for request in seen] == [True, False, False]
    assert len(nodes(graph, key, "RESPONSE")) == 3
    roles = [message["role"] for message in graph.get_context(reply.id)["messages"]]
    assert roles == ["user", "assistant", "tool", "assistant", "user"]


def test_resent_steps_are_stored_once(llm: Any, graph: Client, key: str) -> None:
    first = llm.interactions.create(model="m", input=[STEP], store=False)
    graph.put_memory("Likes tea", user=key)
    llm.interactions.create(model="m", input=[STEP, *first.steps, RESULT], store=False)
    assert seen[0]["input"][0] == seen[1]["input"][0]
    assert [len(nodes(graph, key, kind)) for kind in ("PROMPT", "RESPONSE")] == [1, 2]


@pytest.mark.parametrize("store", [False, True])
def test_each_request_of_a_long_answer_counts(store: bool, llm: Any, graph: Client, key: str) -> None:
    llm.interactions.create(model="long", input="Rain?", store=store)
    assert [node["response"]["content"] for node in nodes(graph, key, "RESPONSE")] == ["No rain.", ANSWER]


def test_a_failed_stream_keeps_its_text(llm: Any, graph: Client, key: str) -> None:
    list(llm.interactions.create(model="fails", input="Rain?", stream=True))
    context, response = recorded(graph, key)
    assert (response["content"], context["error"]) == ("No ", "overloaded")


def test_only_the_wrapped_client_is_recorded(gemini: str, graph: Client, key: str) -> None:
    client = sdk("google", gemini)
    other = sdk("google", gemini)
    create = client.interactions.create
    remembering(client, graph)
    with session(key, metadata={"user_id": key}):
        create(model="m", input="Rain?")
        other.interactions.create(model="m", input="Snow?")
    assert recorded(graph, key)[0]["messages"] == [user("Rain?")]
