"""One model call in progress. The application's thread only collects its bytes; the recorder's thread parses them."""

import asyncio
import hashlib
import json
import re
import time
import uuid
import weakref
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import aclosing, closing, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import Any, Literal

from . import _assemble, _credentials, _frameworks, _json, _media, _run, _scope, _sse
from ._queue import Entry
from ._recorder import Recorder, unfinished
from ._variables import with_variables

Kind = Literal["chat", "compaction", "embedding", "transcription", "speech", "image"]

MAX_RESPONSE_BYTES = 64 << 20
_ABANDONED = (GeneratorExit, asyncio.CancelledError, KeyboardInterrupt, SystemExit)
_ID = re.compile(rb'"id"\s*:\s*"([\w.:=+/-]+)"')
_MAX_ID_OFFSET_BYTES = 4096
_EMBEDDING_FIELDS = ("session_key", "session_metadata", "agent", "environment", "release", "tags", "host")
# The server assumes these, so a call need not name them.
_DEFAULT_HOSTS = (None, "api.openai.com", "api.anthropic.com", "generativelanguage.googleapis.com")
_PROCESS = uuid.uuid4().hex


@dataclass(frozen=True)
class Target:
    """Where the calls of one wrapped client go, and their default fields."""

    recorder: Recorder
    fields: _scope.Fields
    # The seconds for the recall before each call. None if the calls get no memory.
    memory_timeout: float | None = None
    # The fields of that recall which the application has chosen.
    memory_options: _scope.Fields = field(default_factory=dict)

    def warn_unrecorded(self, what: str) -> None:
        self.recorder._warn(what, "wrap does not record %s, so usage and cost lack them", what)


@dataclass
class Exchange:
    """What was sent and received."""

    fields: _scope.Fields
    request: bytes
    model: str | None  # if the request body does not name it
    kind: Kind
    start: float
    end: float = 0
    status: int = 200
    is_event_stream: bool = False
    chunks: list[bytes] = field(default_factory=list)
    error: str = ""
    exhausted: bool = False
    # Returns those of the request. Google obtains its access token only while it sends.
    credentials: Callable[[], list[str]] = list
    uploads: list[_media.Upload] = field(default_factory=list)

    def call(self) -> dict[str, Any]:
        """Return the fields of RecordCall."""
        request = {"model": self.model, **_json.load(self.request)}
        if self.kind == "embedding":
            return self._embedding(request["model"])
        if self.kind in _media.OPERATIONS and "contents" not in request:
            return self._operation(request)
        call = {**self.fields, "input": request}
        if call.get("template"):
            call["template"] = with_variables(call["template"], request)
        if isinstance(request.get("prompt"), dict):  # names a prompt that OpenAI stores, with its variables
            call["parameters"] = {"prompt": request.pop("prompt")}
        if isinstance(thread := request.get("thread"), dict) and thread.get("previous_message_id"):
            call["previous_call_id"] = thread["previous_message_id"]  # Anthropic keeps the earlier messages
        if not request.keys() & {"messages", "contents"}:  # optional in the Responses API
            request["input"] = request.get("input") or []
        call |= self._outcome()
        if self.status >= 300:
            return call
        body = b"".join(self.chunks)
        try:
            call["output"], complete, error = _json.load(body), True, ""
        except ValueError:
            call["output"], complete, error = _assemble.assemble(_events(body))
        if self.kind == "speech":
            _media.drop_gemini_audio(call["output"])
        if b'"error' in body:
            call["output"] = _credentials.redact_errors(call["output"], self.credentials())
        if self.kind == "compaction" and isinstance(output := call["output"], dict):  # it repeats the user's messages
            output["output"] = [item for item in output.get("output") or [] if item.get("type") == "compaction"]
        if isinstance(output := call["output"], dict) and "blockReason" in output.get("promptFeedback", {}):
            output.setdefault("candidates", [])
            error = f"the prompt was blocked: {output['promptFeedback']['blockReason']}"
        return self._ended(call, complete, error)

    def _operation(self, request: dict[str, Any]) -> dict[str, Any]:
        """Return a transcription, speech or image call."""
        call = {**self.fields, "input": _media.request(request, self.uploads), **self._outcome()}
        if self.status >= 300:
            return call
        body = b"".join(self.chunks)
        output, complete, error = None, self.exhausted, ""
        if self.is_event_stream:
            output, complete, error = _media.assemble(_events(body))
        elif self.kind != "speech" and complete:
            output = body.decode(errors="replace")
            with suppress(ValueError):  # a transcript may be plain text or subtitles
                output = _json.load(body) if body.lstrip().startswith(b"{") else output
        return self._ended(call | {"output": output}, complete, error)

    def _ended(self, call: dict[str, Any], complete: bool, error: str) -> dict[str, Any]:
        if error or not complete and (self.error or self.exhausted):
            call["error"] = self._error_text(error or self.error or "the response ended before it was complete")
            call["finish_reason"] = "error"
        elif not complete:
            call["finish_reason"] = "abandoned"
            call["output"] = call["output"] or ""
        return call

    def _outcome(self) -> dict[str, Any]:
        times = {"start_time": self.start, "end_time": self.end}
        fields: dict[str, Any] = {name: datetime.fromtimestamp(value, UTC) for name, value in times.items()}
        if self.status >= 300:
            fields["error"] = f"HTTP {self.status}: {self._error_text(b''.join(self.chunks).decode(errors='replace'))}"
        return fields

    def _error_text(self, text: str) -> str:
        return _credentials.redact(text, self.credentials())[:4096]

    def _embedding(self, model: str | None) -> dict[str, Any]:
        """Return an embedding call, without its texts and vectors."""
        call = {name: self.fields[name] for name in _EMBEDDING_FIELDS if name in self.fields}
        span_id = uuid.uuid4().hex[-16:]
        # Calls without a key, as of an indexing job, share a trace and so a session for an hour.
        shared = [_PROCESS, self.start // 3600, call.get("session_metadata")]
        trace = hashlib.sha256(json.dumps(span_id if "session_key" in call else shared).encode()).hexdigest()[:32]
        trace = self.fields.get("trace_id", trace)
        call |= {"embedding": True, "model": model, "trace_id": trace, "span_id": span_id, **self._outcome()}
        if self.error:
            call["error"] = self._error_text(self.error)
        elif self.exhausted and self.status < 300:
            reply = _json.load(b"".join(self.chunks))
            usage = reply.get("usage") or {}
            tokens = usage.get("prompt_tokens") or usage.get("total_tokens")
            tokens = tokens or (reply.get("usageMetadata") or {}).get("promptTokenCount")
            call |= {"model": reply.get("model") or model, "usage": {"prompt_tokens": tokens} if tokens else None}
        return call


def host_field(host: str | None) -> _scope.Fields:
    return {} if host in _DEFAULT_HOSTS else {"host": host}


def _events(body: bytes) -> list[dict[str, Any]]:
    events = []
    for frame in _sse.Parser().feed(body + b"\n\n"):
        data = frame.get(b"data", b"")
        try:
            event = {"type": _assemble.DONE} if data == b"[DONE]" else _json.load(data)
        except ValueError:  # a comment, or the event at which the stream was cut
            continue
        if isinstance(event, dict):
            events.append(event)
    return events


def _build(exchange: Exchange, target: Target) -> dict[str, Any]:
    """Return the fields of RecordCall, and warn if the model is still working on the call."""
    call = exchange.call()
    output = call.get("output")
    is_running = isinstance(output, dict) and output.get("status") in ("queued", "in_progress")
    if is_running and call["input"].get("background"):
        target.warn_unrecorded("the results of background responses")
    return call


class Capture:
    """Submits its call once: when the response ends, fails, is closed or is garbage-collected, or at exit."""

    _unfinished: dict[int, Any] = {}  # until __init__ has succeeded

    def __init__(
        self, target: Target, request: bytes, model: str | None = None, kind: Kind = "chat", host: str | None = None
    ) -> None:
        self.target = target
        self._recorder = target.recorder
        _frameworks.observe()
        run = _run.current()
        fields = _run.call_fields(target.fields, run)
        if (run is None or run.handoffs is None) and b"transfer_to_" in request:
            fields = fields | {"infer_handoffs": True}
        fields = fields | host_field(host)
        if kind in _media.OPERATIONS:
            fields = _scope.without_prompt(fields) | {"operation": kind}
        self._trail = run.trail() if run and kind == "chat" else None
        self._steps = run.steps if run and kind == "chat" else None
        if kind == "chat" and (step := _run.current_step()):
            self._trail = self._trail or step.trail
            fields = fields | {"tool_executions": step.failures} if step.failures else fields
        self.exchange = Exchange(fields, request, model, kind, time.time())
        # It gets the first id in the response, before the application can continue from that id.
        self.on_id: Callable[[str], None] | None = None
        self.keeps_only_tail = False
        self._size = 0
        self._reading = False
        self._unfinished = unfinished  # module globals may be gone when __del__ runs
        unfinished[id(self)] = weakref.WeakMethod(self.finish)
        try:
            self._recorder._start()
        except RuntimeError as error:  # no thread can start, as during shutdown
            del unfinished[id(self)]
            self._recorder._drop(self._label(), "no thread", error)

    def _label(self) -> str:
        return "begun at " + time.strftime("%H:%M:%S", time.localtime(self.exchange.start))

    def add(self, chunk: bytes) -> None:
        if self.on_id and self._size < _MAX_ID_OFFSET_BYTES:
            match = _ID.search(b"".join([*self.exchange.chunks, chunk]))
            if match:
                self.on_id(match[1].decode())
                self.on_id = None
        if self.keeps_only_tail:
            self.exchange.chunks = [b"".join([*self.exchange.chunks, chunk])[-_media.SPEECH_TAIL_BYTES :]]
            return
        self._size += len(chunk)
        if self._size <= MAX_RESPONSE_BYTES:
            self.exchange.chunks.append(chunk)

    def complete(self, body: bytes = b"") -> None:
        self.add(body)
        self.exchange.exhausted = True
        self.finish()

    def finish(self, error: BaseException | None = None) -> None:
        if self._unfinished.pop(id(self), None) is None:  # finished already, or inherited through a fork
            return
        exchange = self.exchange
        exchange.end = max(time.time(), exchange.start)
        if error is not None and not isinstance(error, _ABANDONED):
            exchange.error = f"{type(error).__name__}: {error}"
        if self._size > MAX_RESPONSE_BYTES:
            self._recorder._drop(self._label(), f"the response is larger than {MAX_RESPONSE_BYTES >> 20} MiB")
            return
        size = len(exchange.request) + sum(len(upload.data) for upload in exchange.uploads) + self._size
        entry = Entry(self._label(), size, partial(_build, exchange, self.target), exchange.fields.get("session_key"))
        if self._trail:
            entry = self._trail.follow(entry, self._recorder)
        if self._steps:
            entry = self._steps.follow(entry, self._recorder)
        self._recorder._submit(entry)

    def discard(self) -> None:
        """Record nothing, because the request was not sent."""
        self._unfinished.pop(id(self), None)

    def closed(self) -> None:
        """The response was closed. If a read closed it, that read knows why, and finishes the call."""
        if not self._reading:
            self.finish()

    def __del__(self) -> None:
        self.finish()

    def tee[T](self, items: Generator[T], content: Callable[[T], bytes]) -> Generator[T]:
        try:
            with closing(items):
                self._reading = True
                for item in items:
                    self.add(content(item))
                    self._reading = False
                    yield item
                    self._reading = True
        except BaseException as error:
            self.finish(error)
            raise
        self.complete()

    async def atee[T](self, items: AsyncGenerator[T], content: Callable[[T], bytes]) -> AsyncGenerator[T]:
        try:
            async with aclosing(items):
                self._reading = True
                async for item in items:
                    self.add(content(item))
                    self._reading = False
                    yield item
                    self._reading = True
        except BaseException as error:
            self.finish(error)
            raise
        self.complete()

    def __enter__(self) -> Capture:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        """An exception in the block ends the call."""
        if error is not None:
            self.finish(error)
