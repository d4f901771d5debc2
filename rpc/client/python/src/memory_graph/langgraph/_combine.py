"""Group commit: the puts of one thread that arise while another is in flight go to the server as one request.

The server commits the requests of a thread one after the other, so waiting here delays nothing.
"""

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import islice
from weakref import WeakValueDictionary

from .._calls import _post
from .._errors import FailedPrecondition, InvalidArgument, MemoryGraphError, ResourceExhausted
from .._retry import Request
from ..types import Json

PUT = "/v1/checkpoints"
# Together these keep a combined request within the limits of one.
_MAX_PUTS, _MAX_ITEMS, _MAX_BYTES = 32, 30, 32 << 10


@dataclass(eq=False)
class _Put:
    request: Request
    reply: Json | None = None
    error: MemoryGraphError | None = None

    def result(self) -> Json | None:
        if self.error:
            raise self.error
        return self.reply


@dataclass
class _Queue:
    turn: threading.Lock = field(default_factory=threading.Lock)
    async_turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    waiting: dict[_Put, None] = field(default_factory=dict)  # in order of arrival


def _combined(puts: list[_Put]) -> Request:
    bodies = [put.request.body for put in puts]
    times = [body["continues_from"] for body in bodies if "continues_from" in body]
    fields = {
        "blobs": list({blob["digest"]: blob for body in bodies for blob in body["blobs"]}.values()),
        "records": [record for body in bodies for record in body["records"]],
        "continues_from": min(times, default=None),
    }
    return _post(PUT, **bodies[0] | fields)


def _is_small(body: Json) -> bool:
    items = body.get("blobs", []) + body.get("records", [])
    size = sum(len(item["data"]) + 24 * len(item["refs"]) + len(item.get("namespace", "")) for item in items)
    return 0 < len(items) <= _MAX_ITEMS and size <= _MAX_BYTES and "source_thread" not in body


@contextmanager
def _sharing_errors(puts: list[_Put]) -> Iterator[None]:
    """A put that ends with neither a reply nor an error is sent alone, also if the task that led was cancelled."""
    try:
        yield
    except MemoryGraphError as error:
        one_may_be_the_cause = isinstance(error, FailedPrecondition | InvalidArgument | ResourceExhausted)
        for put in puts:
            put.error = None if len(puts) > 1 and one_may_be_the_cause else error


class Combiner:
    """Threads combine their puts with other threads, and tasks with those of their event loop."""

    def __init__(self, send: Callable[[Request], Json], asend: Callable[[Request], Awaitable[Json]]) -> None:
        self._send, self._asend = send, asend
        self._lock = threading.Lock()
        self._queues: WeakValueDictionary[object, _Queue] = WeakValueDictionary()

    def put(self, request: Request) -> Json:
        own = _Put(request)
        if _is_small(request.body):
            queue = self._join(own, None)
            with queue.turn:
                if puts := self._take(queue, own):
                    with _sharing_errors(puts):
                        _share(puts, self._send(_combined(puts)))
        return own.result() or self._send(request)

    async def aput(self, request: Request) -> Json:
        own = _Put(request)
        if _is_small(request.body):
            queue = self._join(own, asyncio.get_running_loop())
            try:
                async with queue.async_turn:
                    if puts := self._take(queue, own):
                        with _sharing_errors(puts):
                            _share(puts, await self._asend(_combined(puts)))
            finally:
                queue.waiting.pop(own, None)  # it was cancelled while it waited
        return own.result() or await self._asend(request)

    def _join(self, own: _Put, loop: asyncio.AbstractEventLoop | None) -> _Queue:
        body = own.request.body
        key = (os.getpid(), loop, body["thread"], body.get("generation"), repr(body["session_metadata"]))
        with self._lock:
            queue = self._queues.setdefault(key, _Queue())
            queue.waiting[own] = None
        return queue

    def _take(self, queue: _Queue, own: _Put) -> list[_Put]:
        """Return the puts that the caller must send, which are none if another caller has sent its own."""
        with self._lock:
            if own not in queue.waiting:
                return []
            del queue.waiting[own]
            others = list(islice(queue.waiting, _MAX_PUTS - 1))
            for put in others:
                del queue.waiting[put]
        return [own, *others]


def _share(puts: list[_Put], reply: Json) -> None:
    for put in puts:
        put.reply = reply
