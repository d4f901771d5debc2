"""Turns the frames of a Realtime or Live connection into one call for each response.

The provider keeps the conversation, so a connection keeps a copy without the audio, and gives it to each call as input.
A transcript may arrive after the response to it. The call then waits for it, and later calls wait their turn:

    response.created, response.done, transcript "Is it raining?"  ->  one call, whose input ends with those words
"""

import threading
import time
import uuid
import weakref
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from . import _credentials, _json, _scope
from ._capture import Target
from ._queue import Entry
from ._recorder import log, unfinished
from ._scope import Fields
from ._variables import with_variables
from .types import Json

MAX_ITEMS = 5000  # of one conversation; the oldest are forgotten
_MAX_ERROR_CHARS = 4096


def _size(value: Any) -> int:
    if isinstance(value, dict | list):
        return sum(map(_size, value.values() if isinstance(value, dict) else value))
    return len(value) if isinstance(value, str) else 8


class Item:
    """A message of the conversation. `set` replaces the message and never changes it: queued calls share it."""

    def __init__(self, message: Json, *, awaited: bool = False) -> None:
        self.awaited = awaited  # its transcript is still to come
        self.set(message)

    def set(self, message: Json) -> None:
        self.message = message
        self.size = _size(message)


@dataclass
class Response:
    fields: Fields
    request: Json  # a request body without its messages
    input: list[Item]
    start: float
    output: dict[str, Item] = field(default_factory=dict)
    first_token: float | None = None
    end: float | None = None
    is_timed: bool = True  # False if it is unknown when the user stopped speaking
    awaits_usage: bool = False
    due: float = 0  # when it stops waiting, by the monotonic clock


def _time(seconds: float) -> datetime:
    return datetime.fromtimestamp(seconds, UTC)


class Connection:
    """One conversation. A subclass reads one provider's events; `read` and `close` log what it raises."""

    # The member of a request body that has the messages, and how long a finished response waits for what is late.
    messages_member: str
    wait_seconds: float

    _unfinished: dict[int, Any] = {}  # until __init__ has succeeded

    def __init__(self, target: Target, fields: Fields, credentials: list[str]) -> None:
        # A connection is one conversation, and untranscribed ones cannot be told apart by their history.
        self.fields = {"session_key": f"voice-{uuid.uuid4().hex}", "infer_handoffs": True} | fields
        self.agent_fields: Callable[[], Fields] = dict
        self.items: dict[str, Item] = {}
        self.open: dict[str, Response] = {}
        self.waiting: deque[Response] = deque()
        self._recorder = target.recorder
        self._credentials = credentials
        self._last_input: Item | None = None  # the newest item that a response has seen
        self._timer: threading.Timer | None = None
        self._lock = threading.RLock()
        self._recorder._start()
        self._unfinished = unfinished  # module globals may be gone when __del__ runs
        unfinished[id(self)] = weakref.WeakMethod(self.close)

    def on_sent(self, event: Json) -> None:
        raise NotImplementedError

    def on_received(self, event: Json) -> None:
        raise NotImplementedError

    def request(self) -> Json | None:
        """Return the settings of the next response as a request body, or None if the connection gives no responses."""
        raise NotImplementedError

    def read(self, handle: Callable[[Json], None], frame: str | bytes) -> None:
        with self._lock:
            if id(self) not in self._unfinished:
                return
            try:
                handle(_json.load(frame.encode(errors="replace") if isinstance(frame, str) else frame))
                self._release()
            except Exception as error:
                self._recorder._warn("frame", "skipped an event of a voice connection: %r", error)

    def add(self, item: Item, name: str | None = None) -> Item:
        self.items[name or uuid.uuid4().hex] = item
        if len(self.items) > MAX_ITEMS:
            del self.items[next(iter(self.items))]
        return item

    def begin(self, name: str, start: float | None = None) -> Response:
        history = list(self.items.values())
        self._last_input = history[-1] if history else None
        fields = self.agent_fields() | self.fields | {"call_id": name}
        self.open[name] = Response(fields, self.request() or {}, history, start or time.time())
        return self.open[name]

    def finish(self, name: str, reason: str, error: str = "") -> None:
        response = self.open.pop(name)
        response.fields["finish_reason"] = reason
        if error:
            response.fields["error"] = _credentials.redact(error, self._credentials)[:_MAX_ERROR_CHARS]
        response.end = response.end or time.time()
        response.due = time.monotonic() + self.wait_seconds
        self.waiting.append(response)

    def bill(self, **fields: Any) -> None:
        """Record a charge that belongs to no response, such as a transcription, as a call of its own."""
        now = _time(time.time())
        call = _scope.without_prompt(self.fields) | _scope.APPLICATION | fields
        call |= {"call_id": uuid.uuid4().hex, "start_time": now, "end_time": now}
        self._recorder._submit(Entry("of a voice connection", _size(fields), lambda: call, call["session_key"]))

    def close(self, failure: BaseException | None = None) -> None:
        """Record what is left. Without a failure, the application has ended the connection."""
        if self._unfinished.pop(id(self), None) is None:  # closed already, or inherited through a fork
            return
        with self._lock:
            try:
                last = next(reversed(self.items.values()), None)
                is_unanswered = last and last is not self._last_input and last.message.get("role") == "user"
                if is_unanswered and not self.open and self.request():
                    self.begin(uuid.uuid4().hex)
                error = f"the connection ended before the response was complete: {failure}" if failure else ""
                for name in list(self.open):
                    self.finish(name, "error" if failure else "abandoned", error)
                self._release(until=float("inf"))
            except Exception:
                log.warning("memory_graph: dropped the last calls of a voice connection", exc_info=True)

    def __del__(self) -> None:
        self.close()

    def _release(self, until: float = 0) -> None:
        """Submit responses in order, up to the first that is incomplete and may wait beyond `until`."""
        while self.waiting:
            response = self.waiting[0]
            is_incomplete = response.awaits_usage or any(item.awaited for item in response.input)
            if is_incomplete and response.due > until:
                self._wake_at(response.due)
                return
            if self._timer:
                self._timer.cancel()
                self._timer = None
            self._submit(self.waiting.popleft())

    def _wake_at(self, due: float) -> None:
        def expire() -> None:
            with self._lock:
                self._release(due)

        if self._timer is None:
            self._timer = threading.Timer(due - time.monotonic(), expire)
            self._timer.daemon = True
            self._timer.start()

    def _submit(self, response: Response) -> None:
        for item in response.input:
            item.awaited = False
        body = response.request | {self.messages_member: [item.message for item in response.input]}
        call: Fields = response.fields | {
            "input": body,
            "output": [item.message for item in response.output.values()] or "",
            "start_time": _time(response.start),
            "end_time": _time(max(response.end or 0, response.start)),
        }
        if response.first_token and response.is_timed:
            call["first_token_time"] = _time(max(response.first_token, response.start))

        def build() -> Fields:
            return call | {"template": with_variables(call["template"], body)} if call.get("template") else call

        size = _size(response.request) + sum(item.size for item in (*response.input, *response.output.values()))
        self._recorder._submit(Entry(call["call_id"], size, build, call["session_key"]))
