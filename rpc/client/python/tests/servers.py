"""What the tests talk to, all on loopback: the real server, a proxy that loses replies, and a scripted model."""

import json
import os
import re
import socket
import subprocess
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

DEV = ("dev", "--in-memory", "--grpc-port", "0", "--metrics-port", "0")


@contextmanager
def memory_graph(*args: str, **env: str) -> Iterator[str]:
    """Run the server, and yield its addresses."""
    command = [os.environ["MEMORY_GRAPH_BINARY"], *args]
    with subprocess.Popen(command, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            assert process.stdout
            ready = next(line for line in process.stdout if line.startswith("ready "))
            yield re.findall(r"grpc=(\S+)", ready)[0]
        finally:
            process.terminate()
            process.communicate()


@contextmanager
def refusing() -> Iterator[str]:
    """Yield an address that is reserved, and refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@contextmanager
def proxy(upstream: str, cuts: Callable[[bytes], bool]) -> Iterator[str]:
    """Yield the address of a TCP proxy. It cuts the connection instead of passing on replies for which cuts is true."""

    def copy(source: socket.socket, sink: socket.socket, cut: Callable[[bytes], bool]) -> None:
        with suppress(OSError), source:
            while (data := source.recv(1 << 16)) and not cut(data):
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def accept() -> None:
        host, port = upstream.split(":")
        with suppress(OSError):
            while True:
                down, up = listener.accept()[0], socket.create_connection((host, int(port)))
                threading.Thread(target=copy, args=(down, up, lambda _: False), daemon=True).start()
                threading.Thread(target=copy, args=(up, down, cuts), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield f"127.0.0.1:{listener.getsockname()[1]}"
        finally:
            with suppress(OSError):  # close() alone leaves the thread accepting on a descriptor that will be reused
                listener.shutdown(socket.SHUT_RDWR)


# The model says FIRST + SECOND and calls one tool. Each function returns the whole reply, and its events up to FIRST
# and after it.
FIRST, SECOND, ARGUMENTS = "Il pleut\u2028", "à Paris.", '{"city":"Paris"}'
Script = tuple[dict[str, Any], list[Any], list[Any]]


def chat(name: str) -> Script:
    head = {"id": name, "model": "m-1", "created": 1, "object": "chat.completion.chunk"}
    usage = {"prompt_tokens": 11, "completion_tokens": 7, "total_tokens": 18}
    call = {"id": "c1", "type": "function", "function": {"name": "weather", "arguments": ARGUMENTS}}
    message = {"role": "assistant", "content": FIRST + SECOND, "tool_calls": [call]}

    def chunk(finish: str | None = None, **delta: Any) -> Any:
        return head | {"choices": [{"index": 0, "delta": delta, "finish_reason": finish}]}

    rest = [
        chunk(content=SECOND),
        chunk(tool_calls=[call | {"index": 0, "function": {"name": "weather", "arguments": ARGUMENTS[:5]}}]),
        chunk(tool_calls=[{"index": 0, "function": {"arguments": ARGUMENTS[5:]}}]),
        chunk("tool_calls"),
        head | {"choices": [], "usage": usage},
        "[DONE]",
    ]
    choices = [{"index": 0, "message": message, "finish_reason": "tool_calls"}]
    whole = head | {"object": "chat.completion", "choices": choices, "usage": usage}
    return whole, [chunk(role="assistant", content=FIRST)], rest


def responses(name: str) -> Script:
    head = {"id": name, "model": "m-1", "object": "response", "status": "in_progress", "output": []}
    text = {"type": "output_text", "text": "", "annotations": []}
    item = {"type": "message", "id": "i1", "role": "assistant", "status": "completed", "content": []}
    call = {"type": "function_call", "call_id": "c1", "name": "weather", "arguments": ARGUMENTS}
    output = [item | {"content": [text | {"text": FIRST + SECOND}]}, call]
    usage = {"input_tokens": 11, "output_tokens": 7, "total_tokens": 18}
    usage |= {"input_tokens_details": {"cached_tokens": 0}, "output_tokens_details": {"reasoning_tokens": 0}}
    whole = head | {"status": "completed", "output": output, "usage": usage}
    at = {"output_index": 0, "content_index": 0, "item_id": "i1", "sequence_number": 0, "logprobs": []}
    first = [
        {"type": "response.created", "response": head},
        {"type": "response.output_item.added", "item": item, **at},
        {"type": "response.content_part.added", "part": text, **at},
        {"type": "response.output_text.delta", "delta": FIRST, **at},
    ]
    return whole, first, [first[-1] | {"delta": SECOND}, {"type": "response.completed", "response": whole}]


def messages(name: str) -> Script:
    head = {"id": name, "model": "m-1", "type": "message", "role": "assistant", "content": []}
    call = {"type": "tool_use", "id": "c1", "name": "weather", "input": json.loads(ARGUMENTS)}
    whole = head | {"content": [{"type": "text", "text": FIRST + SECOND}, call], "stop_reason": "tool_use"}

    def delta(index: int, **fields: str) -> Any:
        return {"type": "content_block_delta", "index": index, "delta": fields}

    first = [
        {"type": "message_start", "message": head | {"usage": {"input_tokens": 11, "output_tokens": 1}}},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        delta(0, type="text_delta", text=FIRST),
    ]
    rest = [
        delta(0, type="text_delta", text=SECOND),
        {"type": "content_block_start", "index": 1, "content_block": call | {"input": {}}},
        delta(1, type="input_json_delta", partial_json=ARGUMENTS[:5]),
        delta(1, type="input_json_delta", partial_json=ARGUMENTS[5:]),
        {"type": "message_delta", "delta": {"stop_reason": "tool_use"}, "usage": {"output_tokens": 7}},
        {"type": "message_stop"},
    ]
    return whole | {"usage": {"input_tokens": 11, "output_tokens": 7}}, first, rest


def gemini(name: str) -> Script:
    def reply(*parts: Any, **candidate: str) -> Any:
        usage = {"promptTokenCount": 11, "candidatesTokenCount": 7 if candidate else 1}
        candidates = [{"content": {"role": "model", "parts": parts}, **candidate}]
        return {"responseId": name, "modelVersion": "m-1", "candidates": candidates, "usageMetadata": usage}

    call = {"functionCall": {"id": "c1", "name": "weather", "args": json.loads(ARGUMENTS)}}
    whole = reply({"text": FIRST + SECOND}, call, finishReason="STOP")
    return whole, [reply({"text": FIRST})], [reply({"text": SECOND}, call, finishReason="STOP")]


class Model(BaseHTTPRequestHandler):
    """It does not validate requests. The last `q-…` in a request becomes the id of the reply, and says what happens:

    q-refuse: HTTP 400. After FIRST, q-cut loses the connection, q-fault sends an error, and q-hang waits.
    """

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        name = re.findall(r"q-[\w-]+", body.decode(errors="replace"))[-1]
        scripts = {"/completions": chat, "/responses": responses, "/messages": messages, "Content": gemini}
        whole, first, rest = next(script for path, script in scripts.items() if path in self.path)(name)
        failure = {"error": {"code": 400, "message": "scripted failure", "type": "api_error"}, "type": "error"}
        refuse = name.startswith("q-refuse")
        streams = not refuse and (json.loads(body).get("stream") or "stream" in self.path)
        self.send_response(400 if refuse else 200)
        self.send_header("Content-Type", "text/event-stream" if streams else "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if not streams:
            self.chunk(json.dumps(failure if refuse else whole))
        else:
            self.events(first)
            if name.startswith("q-hang"):
                self.rfile.read()
            if name.startswith(("q-cut", "q-hang")):
                self.close_connection = True
                return
            self.events([failure] if name.startswith("q-fault") else rest)
        self.chunk("")

    def events(self, events: list[Any]) -> None:
        for event in events:
            kind = f"event: {event['type']}\n" if "type" in event and "Content" not in self.path else ""
            self.chunk(f"{kind}data: {event if event == '[DONE]' else json.dumps(event)}\r\n\r\n")

    def chunk(self, text: str) -> None:
        self.wfile.write(b"%x\r\n%s\r\n" % (len(text.encode()), text.encode()))

    def log_message(self, *_: Any) -> None:
        pass


class Obedient(Model):
    """It does not validate requests. It calls, one at a time, each tool that a request names as `use:TOOL` and has no
    call of. Then it says "Done.". It streams only the Responses API."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        request, name = json.loads(body), uuid.uuid4().hex
        history = json.dumps(request.get("messages") or request.get("input"))
        tool = next((tool for tool in re.findall(r"use:(\w+)", body) if f'"name": "{tool}"' not in history), None)
        reply = self.reply(name, tool, request)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream" if request.get("stream") else "application/json")
        self.send_header("Connection", "close")  # an asynchronous client may be used in several event loops
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if request.get("stream"):
            self.events([{"type": "response.completed", "response": reply, "sequence_number": 0}])
        else:
            self.chunk(json.dumps(reply))
        self.chunk("")

    def reply(self, name: str, tool: str | None, request: Any) -> Any:
        if self.path.endswith("/embeddings"):
            data = [{"object": "embedding", "index": 0, "embedding": [0.5, 1.0]}]
            return {"object": "list", "model": "e-1", "data": data, "usage": {"prompt_tokens": 8, "total_tokens": 8}}
        if self.path.endswith("/completions"):
            call = {"id": "c" + name, "type": "function", "function": {"name": tool, "arguments": "{}"}}
            message = {"role": "assistant", **({"tool_calls": [call]} if tool else {"content": "Done."})}
            return chat(name)[0] | {"choices": [{"index": 0, "message": message, "finish_reason": "stop"}]}
        if self.path.endswith("/messages"):
            call = {"type": "tool_use", "id": "c" + name, "name": tool, "input": {}}
            return messages(name)[0] | {"content": [call if tool else {"type": "text", "text": "Done."}]}
        whole = responses(name)[0]
        whole["usage"]["input_tokens_details"]["cache_write_tokens"] = 0
        if self.path.endswith("/compact"):
            kept = [item for item in request["input"] if item.get("role") == "user"]
            return whole | {"output": [*kept, {"type": "compaction", "id": "i" + name, "encrypted_content": "x"}]}
        said, call = whole["output"]
        said["content"][0]["text"] = "Done."
        call |= {"call_id": "c" + name, "name": tool, "arguments": "{}"}
        return whole | {"output": [(call if tool else said) | {"id": "i" + name}]}


class _Server(ThreadingHTTPServer):
    request_queue_size = 256


@contextmanager
def model(handler: type[Model] = Model) -> Iterator[str]:
    with _Server(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
