"""A chat stream of OpenAI has its tokens, and the application gets the stream that it would get without wrap."""

import asyncio
import gzip
import json
from collections.abc import Callable, Iterator
from typing import Any

import httpx2
import openai
import pytest
import servers
from test_wrap import both, chat

import memory_graph
from memory_graph import Client, _stream_usage, session, wrap

seen: list[Any] = []  # the stream_options that the model has received


def body(name: str, include_usage: bool) -> bytes:
    _, first, rest = servers.chat(name)
    *chunks, report, _ = first + rest
    chunks[0]["choices"][0]["delta"]["content"] += ',"usage":null "choices":[] "usage":{'
    if include_usage:
        chunks = [*(chunk | {"usage": None} for chunk in chunks), report]
    events = [*(json.dumps(chunk, ensure_ascii=False, separators=(",", ":")) for chunk in chunks), "[DONE]"]
    return "".join(f"data: {event}\n\n" for event in events).encode()


class Provider(servers.Model):
    """It reports the usage only on request, as OpenAI does. q-cut breaks before that report, and q-gzip compresses."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        seen.append(request.get("stream_options"))
        name = request["messages"][-1]["content"]
        events = body(name, (seen[-1] or {}).get("include_usage", False)).split(b"\n\n")[:-1]
        pieces = [event + b"\n\n" for event in events]
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.send_header("Connection", "close")
        if name.startswith("q-gzip"):
            self.send_header("Content-Encoding", "gzip")
            pieces = [gzip.compress(b"".join(pieces))]
        self.end_headers()
        for piece in pieces[:5] if name.startswith("q-cut") else [*pieces, b""]:
            self.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))


class Loopback(httpx2.HTTPTransport):
    """Sends the requests for any host to the scripted model."""

    def __init__(self, model: str) -> None:
        super().__init__()
        self.model, self.asynchronous = model, httpx2.AsyncHTTPTransport()

    def redirect(self, request: Any) -> Any:
        return httpx2.Request("POST", self.model + request.url.path, headers=request.headers, content=request.content)

    def handle_request(self, request: Any) -> Any:
        return super().handle_request(self.redirect(request))

    async def handle_async_request(self, request: Any) -> Any:
        return await self.asynchronous.handle_async_request(self.redirect(request))


@pytest.fixture(scope="module")
def new() -> Iterator[Callable[..., Any]]:
    def client(aio: bool = False, host: str = "api.openai.com", **options: Any) -> Any:
        sdk, http = (openai.AsyncOpenAI, httpx2.AsyncClient) if aio else (openai.OpenAI, httpx2.Client)
        local = http(transport=Loopback(model), trust_env=False, **options)
        return sdk(api_key="none", base_url=f"https://{host}/v1", http_client=local, max_retries=0)

    with servers.model(Provider) as model:
        yield client


def tokens(graph: Client, key: str) -> tuple[int, int]:
    assert memory_graph.flush(120)
    total = graph.usage(user=key)["total"]
    return total["prompt_tokens"], total["completion_tokens"]


def read(completions: Any, way: str, name: str) -> Any:
    if way == "helper":
        with completions.stream(**chat(name)) as helper:
            return [event.to_dict() for event in helper], helper.get_final_completion().to_dict()
    if way == "raw response":
        return [chunk.to_dict() for chunk in completions.with_raw_response.create(**chat(name), stream=True).parse()]
    if way.startswith("iter_"):
        with completions.with_streaming_response.create(**chat(name), stream=True) as response:
            return b"".join(getattr(response.http_response, way)(7))
    chunks = []
    with completions.create(**chat(name), stream=True) as stream:
        try:
            for chunk in stream:
                chunks.append(chunk.to_dict())
                if chunk.choices[0].finish_reason and way == "until the finish reason":
                    break
        except openai.APIConnectionError:
            chunks.append("broken")
    return chunks


async def aread(completions: Any, way: str, name: str) -> Any:
    if way == "helper":
        async with completions.stream(**chat(name)) as helper:
            return [event.to_dict() async for event in helper], (await helper.get_final_completion()).to_dict()
    if way == "raw response":
        response = await completions.with_raw_response.create(**chat(name), stream=True)
        return [chunk.to_dict() async for chunk in response.parse()]
    if way.startswith("iter_"):
        async with completions.with_streaming_response.create(**chat(name), stream=True) as response:
            return b"".join([piece async for piece in getattr(response.http_response, "a" + way)(7)])
    chunks = []
    async with await completions.create(**chat(name), stream=True) as stream:
        try:
            async for chunk in stream:
                chunks.append(chunk.to_dict())
                if chunk.choices[0].finish_reason and way == "until the finish reason":
                    break
        except openai.APIConnectionError:
            chunks.append("broken")
    return chunks


def run(client: Any, way: str, name: str) -> Any:
    if isinstance(client, openai.AsyncOpenAI):
        return asyncio.run(aread(client.chat.completions, way, name))
    return read(client.chat.completions, way, name)


@both
@pytest.mark.parametrize(
    "way", ["chunks", "until the finish reason", "helper", "raw response", "iter_bytes", "iter_raw"]
)
def test_a_stream_has_tokens_and_the_same_chunks(way: str, aio: bool, new: Any, graph: Client, key: str) -> None:
    with session(key, metadata={"user_id": key}):
        assert run(wrap(new(aio), graph), way, key) == run(new(aio), way, key)
    assert tokens(graph, key) == (11, 7)


@both
def test_a_compressed_stream_from_a_regional_host(aio: bool, new: Any, graph: Client, key: str) -> None:
    with session(key, metadata={"user_id": key}):
        got = run(wrap(new(aio, "eu.api.openai.com"), graph), "iter_bytes", f"q-gzip-{key}")
    assert (got, tokens(graph, key)) == (body(f"q-gzip-{key}", False), (11, 7))


@both
def test_the_last_chunk_precedes_a_failure(aio: bool, new: Any, graph: Client, key: str) -> None:
    *_, last, failure = run(wrap(new(aio), graph), "chunks", f"q-cut-{key}")
    assert (last["choices"][0]["finish_reason"], failure) == ("tool_calls", "broken")


def test_an_event_hook_may_read_the_stream(new: Any, graph: Client, key: str) -> None:
    client = wrap(new(event_hooks={"response": [httpx2.Response.read]}), graph)
    with session(key, metadata={"user_id": key}):
        assert run(client, "chunks", key) == run(new(), "chunks", key)
    assert tokens(graph, key) == (11, 7)


@pytest.mark.parametrize(
    ("host", "stated", "sent", "has_report"),
    [
        ("api.openai.com", {"include_usage": True}, {"include_usage": True}, True),
        ("api.openai.com", {"include_usage": False}, {"include_usage": False}, False),
        ("api.openai.com", {"include_obfuscation": True}, {"include_obfuscation": True, "include_usage": True}, False),
        ("api.openai.com", None, {"include_usage": True}, False),
        ("api.openai.com.example", None, None, False),
        ("127.0.0.1", None, None, False),
    ],
)
def test_stated_options_and_other_hosts_are_respected(
    host: str, stated: Any, sent: Any, has_report: bool, new: Any, graph: Client, key: str
) -> None:
    *_, last = wrap(new(host=host), graph).chat.completions.create(**chat(key), stream=True, stream_options=stated)
    assert (seen[-1], last.usage is not None) == (sent, has_report)


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_a_stream_may_arrive_byte_by_byte(newline: bytes) -> None:
    pieces = (bytes([byte]) for byte in body("c", True).replace(b"\n", newline))
    assert b"".join(_stream_usage.hide(pieces)) == body("c", False).replace(b"\n", newline)
