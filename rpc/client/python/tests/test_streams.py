"""Streams that outlive their session block, with the providers' real SDKs, a scripted model and a real server."""

import asyncio
import copy
import inspect
import json
import pickle
import re
from collections.abc import AsyncIterator
from contextlib import nullcontext
from typing import Any
from unittest import mock

import agents
import fastapi.responses
import httpx2
import pytest
import test_wrap_memory
from google import genai
from langchain_core.language_models import BaseChatModel, GenericFakeChatModel
from langchain_core.output_parsers import StrOutputParser
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from test_wrap import STREAMS, both, message, respond, sdk
from test_wrap_memory import FACT, nodes, remembering, seen

from memory_graph import Client, session, wrap

assistant = test_wrap_memory.assistant
fact = test_wrap_memory.fact
listening = test_wrap_memory.listening

LAZY = {name: call for name, call in STREAMS.items() if "helper" in name or "google" in name} | {
    "openai raw": lambda c, q: c.responses.with_streaming_response.create(**respond(q)),
    "anthropic beta": lambda c, q: c.beta.messages.stream(**message(q)),
    "anthropic runner": lambda c, q: c.beta.messages.tool_runner(**message(q), tools=[], stream=True, max_iterations=1),
    "google chat": lambda c, q: c.chats.create(model="m").send_message_stream(q),
}


async def read(stream: Any) -> None:
    if inspect.isawaitable(stream):
        await read(await stream)
    elif hasattr(stream, "__aiter__"):
        assert [event async for event in stream]
    elif hasattr(stream, "__iter__"):
        assert list(stream)
    elif hasattr(stream, "__aenter__"):
        async with stream as opened:
            await read(opened)
    elif hasattr(stream, "__enter__"):
        with stream as opened:
            await read(opened)
    else:
        await read(stream.iter_lines())


@both
@pytest.mark.filterwarnings("ignore:Tool 'weather' not found")
@pytest.mark.parametrize("name", LAZY)
def test_a_stream_keeps_its_block(name: str, aio: bool, listening: str, graph: Client, key: str, fact: str) -> None:
    client = remembering(sdk(name, listening, aio), graph)
    with session(key, metadata={"user_id": key}):
        stream = LAZY[name](getattr(client, "aio", client) if aio else client, f"q-{key}")

    async def consumer() -> AsyncIterator[None]:
        with session("other" + key, metadata={"user_id": "other"}):
            yield await read(stream)

    asyncio.run(read(consumer()))
    assert FACT in json.dumps(seen[0])
    assert len(nodes(graph, key, "RESPONSE")) == 1


@pytest.mark.parametrize("method", ["stream", "astream", "astream_events"])
@pytest.mark.parametrize("kind", ["model", "chain", "graph"])
def test_a_langchain_stream_keeps_its_block(
    kind: str, method: str, listening: str, graph: Client, key: str, fact: str
) -> None:
    http = httpx2.AsyncClient()  # LangChain's own is shared between event loops
    llm = remembering(ChatOpenAI(model="m", api_key="none", base_url=listening, http_async_client=http), graph)
    builder = StateGraph(MessagesState).add_node("answer", lambda state: {"messages": llm.invoke(state["messages"])})
    runnable = {"model": llm, "chain": llm | StrOutputParser(), "graph": builder.add_edge(START, "answer").compile()}
    with session(key, metadata={"user_id": key}):
        stream = getattr(runnable[kind], method)({"messages": f"q-{key}"} if kind == "graph" else f"q-{key}")
    asyncio.run(read(stream))
    assert FACT in json.dumps(seen[0])
    assert inspect.isasyncgenfunction(runnable[kind].astream)


def test_the_reader_of_a_stream_gets_no_memory(listening: str, graph: Client, key: str, fact: str) -> None:
    client = remembering(sdk("google", listening), graph)
    with session(key, metadata={"user_id": key}):
        stream = client.models.generate_content_stream(model="m", contents=f"q-{key}")
    for number, _ in enumerate(stream):
        client.models.generate_content(model="m", contents=f"q-{key}-{number}")
    assert [FACT in json.dumps(request) for request in seen] == [True, False, False]


@pytest.mark.parametrize("cancel", [False, True])
def test_workers_get_no_memory_afterwards(
    cancel: bool, obedient: str, assistant: str, graph: Client, key: str, fact: str
) -> None:
    llm = remembering(sdk("openai", assistant, aio=True), graph)
    model = agents.OpenAIResponsesModel("m", remembering(sdk("openai", obedient, aio=True), graph))
    running, resume, ended = asyncio.Event(), asyncio.Event(), asyncio.Event()
    workers = []

    async def work(name: str, start: asyncio.Event) -> None:
        await start.wait()
        await llm.responses.create(model=name, input="Hi")

    @agents.function_tool
    async def spawn() -> None:
        workers.append(asyncio.create_task(work("worker of the run", ended)))
        await llm.responses.create(model="tool", input="Hi")
        running.set()
        await resume.wait()

    async def main() -> None:
        with session(key, metadata={"user_id": key}):
            worker = asyncio.create_task(work("worker of the route", running))
            run = agents.Runner.run_streamed(agents.Agent("a", model=model, tools=[spawn]), "use:spawn")
        await worker
        if cancel:
            run.cancel()
        resume.set()
        await asyncio.wait([run.run_loop_task])
        ended.set()
        await asyncio.gather(*workers)

    asyncio.run(main())
    got = {request["model"]: FACT in request["input"] for request in seen}
    assert got == {"tool": True, "worker of the route": False, "worker of the run": False}


def test_fifty_users_of_streamed_routes_get_their_own_facts(listening: str, graph: Client, key: str) -> None:
    names = [f"{key}x{number}x" for number in range(50)]
    graph.batch_memories(puts=[{"text": f"The code is {name}", "user": name} for name in names])
    callers = names + [f"anonymous{number}" for number in range(12)]
    seen.clear()
    openai, claude, google = (remembering(sdk(n, listening, True), graph) for n in ("openai", "anthropic", "google"))
    weather = agents.function_tool(lambda: "Rain.", name_override="weather")
    model = agents.OpenAIResponsesModel("m", openai)
    agent = agents.Agent("a", model=model, tools=[weather], tool_use_behavior="stop_on_first_tool")
    forms = [
        lambda text: agents.Runner.run_streamed(agent, text).stream_events(),
        lambda text: openai.responses.stream(**respond(text)),
        lambda text: claude.messages.stream(**message(text)),
        lambda text: google.aio.models.generate_content_stream(model="m", contents=text),
    ]
    app = fastapi.FastAPI()
    everyone = asyncio.Barrier(len(callers))

    async def body(stream: Any) -> AsyncIterator[str]:
        await everyone.wait()
        await read(stream)
        yield "done"

    @app.get("/{name}")
    async def route(name: str) -> fastapi.Response:
        with session(name, metadata={"user_id": name}) if name in names else nullcontext():
            return fastapi.responses.StreamingResponse(body(forms[callers.index(name) % len(forms)](f"q-{name}")))

    async def main() -> None:
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://127.0.0.1") as http:
            replies = await asyncio.gather(*map(http.get, callers))
        assert {reply.text for reply in replies} == {"done"}

    asyncio.run(main())
    got = {re.findall(r"q-(\w+)", text)[0]: re.findall(r"The code is (\w+)", text) for text in map(json.dumps, seen)}
    assert got == {name: [name] if name in names else [] for name in callers}


def test_stream_methods_remain_functions(graph: Client, model: str) -> None:
    wrap(sdk("google", model), graph)

    class Aliasing(GenericFakeChatModel):
        stream = BaseChatModel.stream

    with session("functions"):
        assert [chunk.content for chunk in Aliasing(messages=iter(["Hello"])).stream("Hi")] == ["Hello"]
    fake = GenericFakeChatModel(messages=iter([]))
    with mock.patch.object(BaseChatModel, "stream", autospec=True) as stream:
        fake.stream("Hi")
    stream.assert_called_once_with(fake, "Hi")
    assert inspect.isgeneratorfunction(fake.stream) and inspect.isasyncgenfunction(BaseChatModel.astream)
    for method in (BaseChatModel.stream, genai.models.Models.generate_content_stream):
        assert inspect.isfunction(method) and method.__code__ is method.__wrapped__.__code__
        assert inspect.signature(method, follow_wrapped=False) == inspect.signature(method)
        assert pickle.loads(pickle.dumps(method)) is copy.deepcopy(method) is method
