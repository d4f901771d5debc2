"""wrap(memory=True), with the providers' real SDKs, a scripted model and a real server."""

import asyncio
import copy
import io
import json
import os
import re
import socket
import subprocess
import sys
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anthropic
import anyio.to_thread
import fastapi
import httpx2
import pytest
import servers
import uvicorn
from test_wrap import CALLS, SYSTEM, both, chat, run, sdk, user

import memory_graph
from memory_graph import Client, Recorder, _memory, session, wrap

FACT = "Keeps bees"
seen: list[Any] = []  # the requests that the model has received


class Listening(servers.Model):
    def do_POST(self) -> None:
        body, connection = self.rfile.read(int(self.headers["Content-Length"])), self.rfile
        seen.append(json.loads(body))
        self.rfile = io.BytesIO(body)
        super().do_POST()
        self.rfile = connection


class Assistant(servers.Model):
    """It calls the tool `weather` if the last message asks for that, and otherwise answers. It does not stream."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        seen.append(request)
        calls, name = "Weather?" in json.dumps(history(request)[-1]), uuid.uuid4().hex
        scripts = {"/completions": servers.chat, "/responses": servers.responses, "/messages": servers.messages}
        reply = next((script for path, script in scripts.items() if path in self.path), servers.gemini)(name)[0]
        if not calls and "choices" in reply:
            del reply["choices"][0]["message"]["tool_calls"]
        elif not calls:
            if "candidates" in reply:
                content = reply["candidates"][0]["content"]
                content["parts"] = content["parts"][:1]
            else:
                reply["output" if "output" in reply else "content"].pop()
                reply["stop_reason"] = "end_turn"
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.chunk(json.dumps(reply))
        self.chunk("")


@pytest.fixture(scope="module")
def listening() -> Iterator[str]:
    with servers.model(Listening) as address:
        yield address


@pytest.fixture(scope="module")
def assistant() -> Iterator[str]:
    with servers.model(Assistant) as address:
        yield address


@pytest.fixture
def fact(graph: Client, key: str) -> str:
    """Give the user `key` one memory, and return its id."""
    seen.clear()
    return graph.put_memory(FACT, namespace=["users", key], user=key)["id"]


def remembering(client: Any, to: Any, **options: Any) -> Any:
    return wrap(client, to, memory=True, memory_timeout=120, **options)


def history(request: Any) -> list[Any]:
    messages = request.get("messages") or request.get("contents") or request["input"]
    return [user(messages)] if isinstance(messages, str) else messages


def text_of(message: Any) -> str:
    content = message.get("content") or message.get("parts") or ""
    return content if isinstance(content, str) else "\n".join(part["text"] for part in content if "text" in part)


def user_texts(messages: list[Any]) -> list[str]:
    return [text_of(message) for message in messages if message.get("role") == "user" and text_of(message)]


def nodes(graph: Client, key: str, kind: str) -> list[Any]:
    assert memory_graph.flush(120)
    (summary,) = graph.list_sessions(session_key=key)["sessions"]
    params = {"session_id": summary["id"], "node_type": f"NODE_TYPE_{kind}"}
    return graph.request("GET", "/v1/nodes", params=params)["nodes"][::-1]


@both
@pytest.mark.parametrize("name", CALLS)
def test_a_call_gets_the_profile(name: str, aio: bool, listening: str, graph: Client, key: str, fact: str) -> None:
    with session(key, metadata={"user_id": key}):
        run(name, remembering(sdk(name, listening, aio), graph), aio, f"q-{key}")
    sent = text_of(history(seen[0])[-1])
    assert re.fullmatch(rf"q-{key}\n<recalled-context>\n.*{FACT}\n</recalled-context>", sent)
    assert [node["prompt"]["content"] for node in nodes(graph, key, "PROMPT")] == [f"q-{key}"]
    assert graph.get_context(f"q-{key}")["messages"] == [SYSTEM, user(sent)]
    assert fact in [node["id"] for node in graph.provenance(f"q-{key}")["nodes"]]


def talk_by_chat(client: Any, weather: Any) -> Iterator[None]:
    messages = [SYSTEM]
    for question in ("Weather?", "Thanks."):
        messages.append(user(question))
        while messages[-1]["role"] != "assistant":
            before = copy.deepcopy(messages)
            reply = client.chat.completions.create(model="m", messages=messages).choices[0].message
            assert messages == before
            messages.append(reply.model_dump(exclude_none=True))
            if reply.tool_calls:
                messages.append({"role": "tool", "tool_call_id": "c1", "content": weather("Paris")})
        yield


def talk_by_responses(client: Any, weather: Any) -> Iterator[None]:
    first = client.responses.create(model="m", input="Weather?")
    result = {"type": "function_call_output", "call_id": "c1", "output": weather("Paris")}
    items = [user("Weather?"), *first.output, result]
    second = client.responses.create(model="m", input=items)
    yield
    client.responses.create(
        model="m", input=[*items, *second.output, user([{"type": "input_text", "text": "Thanks."}])]
    )
    yield


def talk_by_runner(client: Any, weather: Any) -> Iterator[None]:
    options = {"model": "m", "max_tokens": 9, "tools": [anthropic.beta_tool(weather)]}
    runner = client.beta.messages.tool_runner(messages=[user("Weather?")], **options)
    reply = runner.until_done()
    yield
    messages = list(runner._params["messages"])
    if messages[-1]["role"] != "assistant":
        messages.append({"role": "assistant", "content": reply.content})
    client.beta.messages.tool_runner(messages=[*messages, user("Thanks.")], **options).until_done()
    yield


def talk_by_google_chat(client: Any, weather: Any) -> Iterator[None]:
    conversation = client.chats.create(model="m", config={"tools": [weather]})
    for question in ("Weather?", "Thanks."):
        conversation.send_message(question)
        assert FACT not in repr(conversation.get_history())
        yield


TALKS = {
    "openai chat": talk_by_chat,
    "openai responses": talk_by_responses,
    "anthropic": talk_by_runner,
    "google": talk_by_google_chat,
}


@pytest.mark.parametrize("name", TALKS)
def test_a_tool_loop_keeps_its_block_and_the_next_turn_has_a_new_one(
    name: str, assistant: str, graph: Client, key: str, fact: str
) -> None:
    def weather(city: str) -> str:
        """Look at the sky."""
        graph.put_memory("Owns a kayak", user=key)
        return "Rain."

    with session(key, metadata={"user_id": key}):
        for _ in TALKS[name](remembering(sdk(name, assistant), graph), weather):
            assert memory_graph.flush(120)
    sent = [user_texts(history(request)) for request in seen]
    if seen[1].get("thread"):  # Anthropic's runner sends only the tool's result, and the provider keeps the rest
        sent[1] = sent[0] + sent[1]
    (first,), (again,), (earlier, newest) = sent
    assert first == again and FACT in first and "kayak" not in first
    assert earlier == "Weather?" and FACT in newest and "kayak" in newest
    assert [node["prompt"]["content"] for node in nodes(graph, key, "PROMPT")] == ["Weather?", "Thanks."]
    responses = nodes(graph, key, "RESPONSE")
    for response, texts in zip(responses, sent, strict=True):
        context = graph.get_context(response["id"])
        assert user_texts(context["messages"]) == texts and context["complete"]
        pages = memory_graph.pages(graph.get_context, response["id"], page_size=1)
        assert [message for page in pages for message in page["messages"]] == context["messages"]
        assert fact in [node["id"] for node in graph.provenance(response["id"])["nodes"]]


THOUGHT = {"type": "thinking", "thinking": "Hm.", "signature": "s"}
STEP = [
    {"role": "assistant", "content": [THOUGHT, {"type": "tool_use", "id": "c1", "name": "weather", "input": {}}]},
    user([{"type": "tool_result", "tool_use_id": "c1", "content": "Rain."}]),
]


def take_step(client: Any, number: int) -> str:
    """Make a call of an Anthropic tool loop, and return the request that the model got."""
    reply = client.messages.create(model="m", max_tokens=9, messages=[user("Hi"), *STEP * number])
    if asyncio.iscoroutine(reply):
        asyncio.run(reply)
    return json.dumps(seen[-1])


def test_claude_gets_only_the_thinking_of_the_current_turn(assistant: str, graph: Client, key: str, fact: str) -> None:
    answer = {"role": "assistant", "content": [THOUGHT, {"type": "text", "text": "Rain."}]}
    messages = [user("Hi"), *STEP, answer, user("Again"), *STEP]
    with session(key, metadata={"user_id": key}):
        remembering(sdk("anthropic", assistant), graph).messages.create(model="m", max_tokens=9, messages=messages)
    answers = [message["content"] for message in seen[-1]["messages"] if message["role"] == "assistant"]
    assert [[part["type"] for part in parts] for parts in answers] == [["tool_use"], ["text"], ["thinking", "tool_use"]]
    assert FACT in json.dumps(seen[-1])


@both
@pytest.mark.parametrize("withdrawal", ["deletion", "erasure"])
def test_a_tool_loop_loses_a_withdrawn_memory(
    withdrawal: str, aio: bool, assistant: str, graph: Client, key: str, fact: str
) -> None:
    graph.put_memory("Owns a kayak", user=key)
    with session(key, metadata={"user_id": key}):
        sent = [take_step(remembering(sdk("anthropic", assistant, aio), graph), number) for number in (0, 1)]
        assert memory_graph.flush(120)
        if withdrawal == "deletion":
            graph.delete_memory(fact)
        else:
            graph.erase(user=key)
        sent += [take_step(remembering(sdk("anthropic", assistant, aio), graph), number) for number in (2, 3)]
    assert [FACT in request for request in sent] == [True, True, False, False]
    assert ["kayak" in request for request in sent[2:]] == [withdrawal == "deletion"] * 2
    assert [request.count('"signature"') for request in sent] == [0, 1, 0, 1]


def test_a_tool_loop_keeps_its_block_if_the_check_fails(
    assistant: str, url: str, key: str, fact: str, caplog: Any
) -> None:
    with servers.proxy(url, lambda reply: b"restrictions" in reply) as address:
        recorder = Recorder(Client(address, timeout=120), max_calls=0)
        with session(key, metadata={"user_id": key}):
            take_step(remembering(sdk("anthropic", assistant), recorder), 0)
            sent = take_step(wrap(sdk("anthropic", assistant), recorder, memory=True, memory_timeout=0.05), 1)
    assert FACT in sent and "without checking" in caplog.text


def test_a_replay_and_a_dataset_item_have_the_message_as_it_was_sent(
    listening: str, graph: Client, key: str, fact: str
) -> None:
    with session(key, metadata={"user_id": key}):
        remembering(sdk("openai", listening), graph).chat.completions.create(**chat(f"q-{key}"))
    (response,) = nodes(graph, key, "RESPONSE")
    path = f"/v1/responses/{response['id']}/context"
    replay = graph.request("GET", path, chat_request=True)["chat_request"]["json"]
    assert json.loads(replay)["messages"] == seen[0]["messages"]
    without = graph.request("GET", path, chat_request=True, without_sources=[fact])["chat_request"]["json"]
    assert f"q-{key}" in without and FACT not in without
    graph.put_dataset(key)
    item = graph.request("POST", "/v1/dataset-items", dataset=key, source_response_id=response["id"])
    assert item["input"]["messages"] == seen[0]["messages"] and not item.get("incomplete")


def test_a_stored_conversation_gets_an_unchanged_block_once(assistant: str, graph: Client, key: str, fact: str) -> None:
    create = remembering(sdk("openai", assistant), graph).responses.create
    result = {"type": "function_call_output", "call_id": "c1", "output": "Rain."}
    with session(key, metadata={"user_id": key}):
        reply = create(model="m", input="Weather?")
        reply = create(model="m", input=[result], previous_response_id=reply.id)
        reply = create(model="m", input="Thanks.", previous_response_id=reply.id)
    assert FACT in seen[0]["input"] and seen[1]["input"] == [result] and seen[2]["input"] == "Thanks."
    assert len(nodes(graph, key, "PROMPT")) == 2
    assert user_texts(graph.get_context(reply.id)["messages"]) == [seen[0]["input"], seen[2]["input"]]
    assert fact in [node["id"] for node in graph.provenance(reply.id)["nodes"]]


def test_only_other_sessions_give_turns_and_a_block_is_not_recalled(
    assistant: str, graph: Client, key: str, fact: str
) -> None:
    create = remembering(sdk("openai", assistant), graph).responses.create
    for name, text in ((key, "My zither is out of tune"), (key, "zither tune"), (key + "2", "zither tune")):
        with session(name, metadata={"user": key}):
            create(model="m", input=text)
        assert memory_graph.flush(120)
    assert ["out of tune" in request["input"] for request in seen[1:]] == [False, True]
    assert seen[2]["input"].count(FACT) == 1
    graph.delete_memory(fact)
    assert FACT not in graph.recall(FACT, user=key, profile=True)["text"]
    with session(key + "2", metadata={"user": key}):
        create(model="m", input="zither tune")
    assert FACT not in seen[3]["input"]


@pytest.mark.parametrize("content", [[{"type": "image_url", "image_url": {"url": "data:,"}}], "é " * 50_000])
def test_any_user_message_gets_the_profile(content: Any, assistant: str, graph: Client, key: str, fact: str) -> None:
    with session(metadata={"user_id": key}):
        remembering(sdk("openai", assistant), graph).chat.completions.create(model="m", messages=[user(content)])
    assert FACT in text_of(seen[0]["messages"][0])


def test_a_cache_breakpoint_precedes_the_block(assistant: str, graph: Client, key: str, fact: str) -> None:
    create = remembering(sdk("anthropic", assistant), graph).messages.create
    control = {"type": "ephemeral"}
    marked = {"type": "text", "text": "Hi", "cache_control": control}
    with session(key, metadata={"user_id": key}):
        create(model="m", max_tokens=9, messages=[user([marked])])
        create(model="m", max_tokens=9, messages=[user("Hi")], cache_control=control)
        create(model="m", max_tokens=9, messages=[user("Hi")], cache_control=control, system=[marked] * 3)
    own, blocks = zip(*(request["messages"][0]["content"] for request in seen), strict=True)
    assert own == (marked, marked, {"type": "text", "text": "Hi"})
    assert all(block.keys() == {"type", "text"} for block in blocks)


def test_only_an_open_block_names_the_user(assistant: str, graph: Client, key: str, fact: str, caplog: Any) -> None:
    client = remembering(sdk("openai", assistant, aio=True), Recorder(graph))

    async def ask(llm: Any = client) -> None:
        await llm.responses.create(model="m", input="Hi")

    async def main() -> None:
        await ask()
        with session(key):
            await ask()
        with session(key, metadata={"user_id": key}):
            outliving = asyncio.create_task(ask())
        await outliving
        with session(key, metadata={"user_id": key, "user": "another"}):
            await ask()
        with session(key, metadata={"user_id": key}):
            await ask(wrap(client.with_options(), graph))

    asyncio.run(main())
    assert [request["input"] for request in seen] == ["Hi"] * 5
    assert (caplog.text.count("no open session block"), caplog.text.count("different users")) == (1, 1)


def test_users_share_no_block_in_a_tool_loop(
    assistant: str, graph: Client, key: str, fact: str, monkeypatch: Any
) -> None:
    monkeypatch.setattr(_memory, "MAX_BLOCKS", 2)
    recorder = Recorder(graph)
    create = remembering(sdk("openai", assistant), recorder).responses.create
    items = [user("Hi"), {"type": "function_call_output", "call_id": "c1", "output": "Rain."}]
    for name in (key, key + "2", key + "3"):
        with session(metadata={"user_id": name}):
            create(model="m", input=items)
    assert [FACT in json.dumps(request) for request in seen] == [True, False, False]
    assert len(_memory._states[recorder]._blocks) == 2


def test_a_signed_request_is_not_changed(assistant: str, graph: Client, key: str, fact: str, caplog: Any) -> None:
    client = sdk("openai", assistant, default_headers={"Authorization": "AWS4-HMAC-SHA256 Signature=0"})
    with session(key, metadata={"user_id": key}):
        remembering(client, Recorder(graph)).responses.create(model="m", input="Hi")
    assert seen[0]["input"] == "Hi" and "signed with AWS" in caplog.text


@both
def test_a_call_goes_on_without_the_server(aio: bool, listening: str, key: str, fact: str, caplog: Any) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent, servers.refusing() as down:
        for address in (f"127.0.0.1:{silent.getsockname()[1]}", down):
            recorder = Recorder(Client(address, timeout=3600), max_calls=0)
            client = wrap(sdk("openai", listening, aio), recorder, memory=True, memory_timeout=0.05)
            with session(key, metadata={"user_id": key}):
                run("openai responses", client, aio, "q-1")
    assert [request["input"] for request in seen] == ["q-1"] * 2
    assert caplog.text.count("goes on without memory") == 2


@pytest.mark.parametrize("name", ["openai responses", "google generate"])
def test_the_event_loop_runs_during_a_recall(name: str, listening: str, key: str, fact: str) -> None:
    async def main() -> None:
        asked: asyncio.Future[Any] = asyncio.Future()
        async with await asyncio.start_server(lambda _, writer: asked.set_result(writer), "127.0.0.1", 0) as silent:
            recorder = Recorder(Client(f"127.0.0.1:{silent.sockets[0].getsockname()[1]}"), max_calls=0)
            client = remembering(sdk(name, listening, aio=True), recorder)
            with session(key, metadata={"user_id": key}):
                call = asyncio.create_task(CALLS[name](getattr(client, "aio", client), "q-1"))
                connection = await asked
            call.cancel()
            with pytest.raises(asyncio.CancelledError):
                await call
            connection.close()
            assert (seen, recorder.dropped) == ([], 0)  # neither sent nor recorded

    asyncio.run(main())


def test_fifty_users_of_a_fastapi_server_get_their_own_facts(assistant: str, graph: Client, key: str) -> None:
    names = [f"{key}x{number}x" for number in range(50)]
    graph.batch_memories(puts=[{"text": f"The code is {name}", "user": name} for name in names])
    seen.clear()
    blocking, awaiting = (remembering(sdk("openai", assistant, aio), graph) for aio in (False, True))
    app, threads, everyone = fastapi.FastAPI(), {True: set(), False: set()}, asyncio.Barrier(len(names))

    @app.get("/async")
    async def on_the_loop(name: str) -> None:
        anyio.to_thread.current_default_thread_limiter().total_tokens = 4
        with session(name, metadata={"user_id": name}):
            await everyone.wait()
            await awaiting.responses.create(model=name, input="Who am I?")

    @app.get("/sync")
    def in_a_thread(name: str) -> None:
        threads[bool(name)].add(threading.get_ident())
        if name:
            remembering(blocking, graph)
            with session(name, metadata={"user_id": name}):
                blocking.responses.create(model=name, input="Who am I?")
        else:
            blocking.responses.create(model="anonymous", input="Who am I?")

    server = uvicorn.Server(uvicorn.Config(app, log_config=None))
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(len(names) + 1) as pool:
        pool.submit(server.run, [listener])
        try:
            with httpx2.Client(base_url=f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=120) as http:
                paths = [f"/async?name={name}" for name in names]
                paths += [f"/sync?name={value}" for name in names for value in (name, "")]
                assert {reply.status_code for reply in pool.map(http.get, paths)} == {200}
        finally:
            server.should_exit = True
    assert len(seen) == 150 and threads[True] & threads[False]
    for request in seen:
        own = [] if request["model"] == "anonymous" else [request["model"]]
        assert re.findall(r"The code is (\w+)", request["input"]) == own
    assert memory_graph.flush(120)


@pytest.mark.parametrize("page", ["README.md", "docs/memory/memory.md"])
def test_the_assistant_in_the_docs_runs(page: str, url: str, listening: str, key: str, fact: str) -> None:
    text = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], page).read_text(encoding="utf-8")
    blocks = [rest.split("```")[0] for rest in text.split("```python\n")[1:]]
    program = next(block for block in blocks if "memory=True" in block)
    program = program.replace("memory=True", "memory=True, memory_timeout=120")
    program += f"answer({key!r}, {key!r}, [{user('q-' + key)}])"
    env = os.environ | {"OPENAI_API_KEY": "none", "OPENAI_BASE_URL": listening, "MEMORY_GRAPH_ADDRESS": url}
    subprocess.run([sys.executable, "-c", program], env=env, check=True)
    assert FACT in seen[0]["messages"][0]["content"]
