"""The providers' real SDKs, against a scripted model and a real server."""

import asyncio
import gc
import inspect
import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import anthropic
import httpx2
import openai
import pytest
import servers
from google import genai
from servers import ARGUMENTS, FIRST, SECOND

import memory_graph
from memory_graph import Client, Recorder, _recorder, wrap

SYSTEM = {"role": "system", "content": "Be brief."}


def user(text: str) -> Any:
    return {"role": "user", "content": text}


def chat(text: str) -> dict[str, Any]:
    return {"model": "m", "messages": [SYSTEM, user(text)]}


def respond(text: str) -> dict[str, Any]:
    return {"model": "m", "instructions": "Be brief.", "input": text}


def message(text: str) -> dict[str, Any]:
    return {"model": "m", "system": "Be brief.", "messages": [user(text)], "max_tokens": 9}


def generate(text: str) -> dict[str, Any]:
    return {"model": "m", "contents": text, "config": {"system_instruction": "Be brief."}}


Call = Callable[[Any, str], Any]
UNARY: dict[str, Call] = {
    "openai chat": lambda c, q: c.chat.completions.create(**chat(q)),
    "openai chat parse": lambda c, q: c.chat.completions.parse(**chat(q)),
    "openai copy": lambda c, q: c.with_options(timeout=99).chat.completions.with_raw_response.create(**chat(q)),
    "openai responses": lambda c, q: c.responses.create(**respond(q)),
    "anthropic messages": lambda c, q: c.messages.create(**message(q)),
    "anthropic copy": lambda c, q: c.with_options(timeout=99).beta.messages.create(**message(q)),
    "google generate": lambda c, q: c.models.generate_content(**generate(q)),
    "google chat": lambda c, q: c.chats.create(model="m", config=generate(q)["config"]).send_message(q),
}
STREAMS: dict[str, Call] = {
    "openai chat stream": lambda c, q: c.chat.completions.create(**chat(q), stream=True),
    "openai chat helper": lambda c, q: c.chat.completions.stream(**chat(q)),
    "openai responses stream": lambda c, q: c.responses.create(**respond(q), stream=True),
    "openai responses helper": lambda c, q: c.responses.stream(**respond(q)),
    "anthropic stream": lambda c, q: c.messages.create(**message(q), stream=True),
    "anthropic helper": lambda c, q: c.messages.stream(**message(q)),
    "google stream": lambda c, q: c.models.generate_content_stream(**generate(q)),
}
CALLS = UNARY | STREAMS
both = pytest.mark.parametrize("aio", [False, True], ids=["sync", "async"])


def sdk(name: str, model: str, aio: bool = False, **options: Any) -> Any:
    if name.startswith("google"):
        return genai.Client(api_key="none", http_options={"base_url": model})
    kinds = {
        "openai": (openai.OpenAI, openai.AsyncOpenAI),
        "anthropic": (anthropic.Anthropic, anthropic.AsyncAnthropic),
    }
    return kinds[name.split()[0]][aio](api_key="none", base_url=model, max_retries=0, **options)


def run(name: str, client: Any, aio: bool, text: str) -> None:
    """Make a call, and read a stream to its end or, if the model is going to hang, up to its first text."""

    def enough(event: Any) -> bool:
        return text.startswith("q-hang") and "Il pleut" in repr(event)

    async def run_async() -> None:
        result = CALLS[name](client.aio if name.startswith("google") else client, text)
        result = await result if inspect.isawaitable(result) else result
        if name in STREAMS:
            async for event in await result.__aenter__() if "helper" in name else result:
                if enough(event):
                    break
        if "helper" in name:
            await result.__aexit__(None, None, None)

    if aio:
        return asyncio.run(run_async())
    result = CALLS[name](client, text)
    if "helper" in name:
        with result as stream:
            any(map(enough, stream))
    elif name in STREAMS:
        any(map(enough, result))


def recorded(graph: Client, key: str) -> tuple[Any, Any]:
    """Return the context and the response of the only call of a session."""
    assert memory_graph.flush(120)
    (session,) = graph.list_sessions(session_key=key)["sessions"]
    params = {"session_id": session["id"], "node_type": "NODE_TYPE_RESPONSE"}
    (node,) = graph.request("GET", "/v1/nodes", params=params)["nodes"]
    return graph.get_context(node["id"]), node["response"]


@both
@pytest.mark.parametrize("name", CALLS)
def test_a_call_is_recorded_whole(name: str, aio: bool, model: str, graph: Client, key: str) -> None:
    run(name, wrap(sdk(name, model, aio), graph, session_key=key), aio, f"q-{key}")
    context, response = recorded(graph, key)
    assert context == graph.get_context(f"q-{key}")
    assert context["messages"] == [SYSTEM, user(f"q-{key}")]
    assert (context["output"]["content"], context["error"]) == (FIRST + SECOND, "")
    (call,) = context["output"]["tool_calls"]
    assert (call["function"]["name"], json.loads(call["function"]["arguments"])) == ("weather", json.loads(ARGUMENTS))
    assert [int(response["token_usage"][kind + "_tokens"]) for kind in ("prompt", "completion")] == [11, 7]


@both
@pytest.mark.parametrize(
    ("name", "fault"),
    [(name, "refuse") for name in ("openai chat", "anthropic helper", "google generate", "google stream")]
    + [(name, fault) for name in STREAMS if "helper" not in name for fault in ("cut", "fault")],
)
def test_a_failure_is_raised_and_recorded(
    name: str, fault: str, aio: bool, model: str, graph: Client, key: str
) -> None:
    with pytest.raises(Exception) as plain:
        run(name, sdk(name, model, aio), aio, f"q-{fault}-{key}")
    with pytest.raises(plain.type):
        run(name, wrap(sdk(name, model, aio), graph, session_key=key), aio, f"q-{fault}-{key}")
    context, response = recorded(graph, key)
    assert ("peer closed connection" if fault == "cut" else "scripted failure") in context["error"]
    assert response["content"] == ("" if fault == "refuse" else FIRST)


@both
@pytest.mark.parametrize("name", STREAMS)
def test_an_abandoned_stream_is_recorded_so_far(name: str, aio: bool, model: str, graph: Client, key: str) -> None:
    run(name, wrap(sdk(name, model, aio), graph, session_key=key), aio, f"q-hang-{key}")
    if "helper" not in name:  # it was dropped without being closed
        gc.collect()
    context, response = recorded(graph, key)
    assert (response["content"], response["metadata"]["finish_reason"], context["error"]) == (FIRST, "abandoned", "")


def test_a_stream_that_is_never_read_and_a_model_that_is_down(model: str, graph: Client, key: str) -> None:
    wrap(sdk("openai", model), graph, session_key=key).chat.completions.create(**chat("q-hang"), stream=True).close()
    assert recorded(graph, key)[1]["metadata"]["finish_reason"] == "abandoned"
    with servers.refusing() as down, pytest.raises(openai.APIConnectionError):
        run("openai chat", wrap(sdk("openai", f"http://{down}"), graph, session_key=key + "2"), False, "q-down")
    assert "ConnectError" in recorded(graph, key + "2")[0]["error"]


def test_calls_without_messages_or_without_an_answer(graph: Client, key: str) -> None:
    replies = [{"id": "r", "output": []}, {"promptFeedback": {"blockReason": "SAFETY"}}, {"choices": [7]}]
    http = httpx2.Client(transport=httpx2.MockTransport(lambda _: httpx2.Response(200, json=replies.pop(0))))
    client = wrap(sdk("openai", "http://127.0.0.1:1", http_client=http), graph)
    google = wrap(
        genai.Client(api_key="none", http_options={"base_url": "http://127.0.0.1:1", "httpx_client": http}), graph
    )
    with memory_graph.session(key + "stored"):
        client.responses.create(prompt={"id": "p"}, instructions="Be brief.", top_p=1)
    with memory_graph.session(key + "blocked"):
        google.models.generate_content(**generate("hi"))
    with memory_graph.session(key + "unreadable"):
        client.chat.completions.create(**chat("hi"))
    stored, blocked, unreadable = (recorded(graph, key + name)[0] for name in ("stored", "blocked", "unreadable"))
    assert (stored["messages"], stored["parameters"]) == ([SYSTEM], {"prompt": {"id": "p"}, "top_p": 1})
    assert "SAFETY" in blocked["error"] and blocked["model"] == "m"
    assert unreadable["messages"] == [SYSTEM, user("hi")]


def test_blocks_set_the_session_of_each_task(model: str, graph: Client, key: str) -> None:
    client = wrap(sdk("openai", model, aio=True), graph, session_key="default", metadata={"test": key})

    async def converse(number: int) -> None:
        with memory_graph.session(f"{key}-{number}", agent="keeper"), memory_graph.session(metadata={"user": number}):
            await client.chat.completions.create(**chat(f"q-{key}-{number}"))

    async def main() -> None:
        await asyncio.gather(*map(converse, range(5)))

    asyncio.run(main())
    for number in range(5):
        session = graph.get_session(recorded(graph, f"{key}-{number}")[0]["session_id"])
        assert session["metadata"] == {"session_key": f"{key}-{number}", "test": key, "user": str(number)}
        assert (session["first_prompt"], session["agents"]) == (f"q-{key}-{number}", ["keeper"])


@pytest.mark.parametrize("name", ["openai chat", "google generate"])
def test_only_the_wrapped_client_records_and_only_once(name: str, model: str, graph: Client, key: str) -> None:
    recorder, http = Recorder(graph), httpx2.Client()
    client = wrap(wrap(sdk(name, model, http_client=http), recorder, session_key=key), recorder, session_key=key)
    run(name, client, False, f"q-{key}")
    run(name, sdk(name, model, http_client=http), False, "q-other")
    assert recorded(graph, key) and recorder.recorded == 1
    with pytest.raises(TypeError, match="not Client"):
        wrap(http, recorder)


def test_an_outage_fills_the_queue_and_never_blocks(
    url: str, model: str, graph: Client, key: str, caplog: pytest.LogCaptureFixture
) -> None:
    repaired = threading.Event()
    with servers.proxy(url, lambda _: not repaired.is_set()) as lossy:
        recorder = Recorder(Client(lossy, timeout=2), max_calls=3)
        client = wrap(sdk("openai", model), recorder, session_key=key)
        for number in range(5):
            run("openai chat", client, False, f"q-{key}-{number}")
        assert not recorder.flush(0) and "the queue is full" in caplog.text
        repaired.set()
        assert recorder.flush(120)
    assert (recorder.recorded, recorder.dropped) == (3, 2)
    assert graph.list_sessions(session_key=key)["sessions"][0]["usage"]["calls"] == 3


def test_a_warning_is_logged(model: str, graph: Client, key: str, caplog: pytest.LogCaptureFixture) -> None:
    recorder = Recorder(graph)
    for name in ("ada", "bob"):
        with memory_graph.session(key, metadata={"user_id": name + key}):
            run("openai chat", wrap(sdk("openai", model), recorder), False, f"q-{name}-{key}")
    assert recorder.flush(120) and recorder.recorded == 2 and "another user_id" in caplog.text


@pytest.mark.parametrize(
    "name, call, what",
    [
        ("openai", lambda c: c.completions.create(model="m", prompt="q"), "legacy completions"),
        ("openai", lambda c: c.batches.create(completion_window="24h", endpoint="e", input_file_id="f"), "batches"),
        ("openai", lambda c: c.responses.create(**respond("q"), background=True), "the results of background"),
        ("anthropic", lambda c: c.beta.messages.batches.create(requests=[]), "batches"),
        ("openai", lambda c: c.post("/videos", cast_to=object), "video calls"),
        ("openai", lambda c: c.post("/decisions", cast_to=object), "decisions"),
        ("openai", lambda c: c.post("/threads/t/runs", cast_to=object), "the runs of hosted agents"),
        ("anthropic", lambda c: c.post("/v1/sessions/s/events", cast_to=object), "the runs of hosted agents"),
        ("google", lambda c: c._api_client.request("post", "models/m:predictLongRunning", {}), "predict requests"),
        ("google", lambda c: c.batches.create(model="m", src="files/f"), "batches"),
        ("openai", lambda c: (c.batches.list(), c.batches.cancel("b"), c.chat.completions.create(**chat("q"))), ""),
    ],
)
def test_an_unrecorded_call_is_logged(
    name: str, call: Callable[[Any], Any], what: str, model: str, graph: Client, caplog: pytest.LogCaptureFixture
) -> None:
    queued = {"object": "response", "status": "queued", "output": []}
    if name == "google":
        client = sdk(name, model)
        client._api_client.request = lambda *_: genai.types.HttpResponse(body="{}")
    else:
        transport = httpx2.MockTransport(lambda _: httpx2.Response(200, json=queued))
        client = sdk(name, model, http_client=httpx2.Client(transport=transport))
    recorder = Recorder(graph)
    call(wrap(client, recorder))
    assert recorder.flush(120)
    assert (f"wrap does not record {what}" in caplog.text) == bool(what)


def test_wrapping_bedrock_is_logged(model: str, graph: Client, caplog: pytest.LogCaptureFixture) -> None:
    wrap(anthropic.AnthropicBedrock(api_key="none", aws_region="us-east-1", base_url=model), graph)
    assert "the calls of AnthropicBedrock are not recorded" in caplog.text


def test_a_refused_call_is_logged(model: str, graph: Client, caplog: pytest.LogCaptureFixture) -> None:
    recorder = Recorder(graph)
    run("openai chat", wrap(sdk("openai", model), recorder, session_key="k" * 5000), False, "q-long")
    assert recorder.flush(120) and recorder.dropped == 1 and "session_key" in caplog.text


def test_a_call_is_recorded_without_an_agent_or_documents_that_are_refused(model: str, graph: Client, key: str) -> None:
    with memory_graph.session(key, agent="a" * 300, documents=[{"id": "d" * 5000}]):
        run("openai chat", wrap(sdk("openai", model), graph), False, f"q-{key}")
    assert recorded(graph, key)[0]["messages"] == [SYSTEM, user(f"q-{key}")]


def test_recorders_share_the_wait_at_exit_and_name_what_is_lost(
    model: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    now, waits = [0.0], []

    class Stuck(Recorder):
        def _start(self) -> None:
            pass

        def flush(self, timeout: Any = None) -> bool:
            waits.append(timeout)
            now[0] += timeout
            return False

    monkeypatch.setattr(_recorder, "_recorders", set())
    for key in ("ada", "bob"):
        run("openai chat", wrap(sdk("openai", model), Stuck(Client("127.0.0.1:1")), session_key=key), False, "q-lost")
    monkeypatch.setattr(_recorder, "time", SimpleNamespace(monotonic=lambda: now[0]))
    _recorder._at_exit()
    assert waits == [5, 0] and "1 of them unsent to http://127.0.0.1:1 at exit (sessions 'bob')" in caplog.text


PROGRAM = """
import multiprocessing, os, sys, openai, memory_graph
model, url, key, down = sys.argv[1:]
def connect(url, seconds):
    recorder = memory_graph.Recorder(memory_graph.Client(url), exit_timeout=seconds)
    return lambda: memory_graph.wrap(openai.OpenAI(api_key="none", base_url=model), recorder, session_key=key)
def ask(text, client=connect(url, 120), **options):
    return client().chat.completions.create(model="m", messages=[{"role": "user", "content": text + key}], **options)
unfinished = ask("q-hang", stream=True)
next(unfinished)
ask("q-parent")
if os.fork() == 0:
    ask("q-fork")
    sys.exit()
os.wait()
child = multiprocessing.get_context("fork").Process(target=ask, args=["q-process"])
child.start()
child.join()
ask("q-lost", connect(down, 0))
"""


def test_children_record_and_every_process_flushes_at_exit(url: str, model: str, graph: Client, key: str) -> None:
    with servers.refusing() as down:
        command = [sys.executable, "-W", "ignore", "-c", PROGRAM, model, url, key, down]
        result = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert (result.returncode, result.stderr.count("\n")) == (0, 1) and "dropped 1 calls" in result.stderr, (
        result.stderr
    )
    assert graph.list_sessions(session_key=key)["sessions"][0]["usage"]["calls"] == 4
    assert graph.get_context("q-hang" + key)["output"]["content"] == FIRST


def test_the_program_in_the_readme_runs(url: str, model: str, key: str) -> None:
    readme = (Path(os.environ["MEMORY_GRAPH_CHECKOUT"]) / "README.md").read_text()
    program = readme.split("```python\n")[1].split("```")[0].replace("Is it raining?", f"q-{key}")
    env = os.environ | {"OPENAI_API_KEY": "none", "OPENAI_BASE_URL": model, "MEMORY_GRAPH_ADDRESS": url}
    assert f"q-{key}" in subprocess.check_output([sys.executable, "-c", program], env=env, text=True)


@pytest.mark.parametrize("name", ["openai chat stream", "anthropic messages", "google generate"])
def test_a_call_names_its_host(name: str, model: str, graph: Client, key: str) -> None:
    run(name, wrap(sdk(name, model), graph, session_key=key), False, f"q-{key}")
    assert memory_graph.flush()
    node = graph.request("GET", f"/v1/nodes/{graph.get_context(f'q-{key}')['response_id']}")
    assert node["recording"]["call"]["host"] == "127.0.0.1"
