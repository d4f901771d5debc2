"""Group commit: the puts of one thread that arise while another is in flight go to the server as one request.

The server commits the requests of a thread one after the other, so waiting here delays nothing.
"""

import os
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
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
    taken: bool = False
    reply: Json | None = None
    error: MemoryGraphError | None = None


@dataclass
class _Queue:
    turn: threading.Lock = field(default_factory=threading.Lock)
    waiting: list[_Put] = field(default_factory=list)


def _combined(puts: list[_Put]) -> Request:
    bodies = [put.request.body for put in puts]
    times = [body["continues_from"] for body in bodies if "continues_from" in body]
    fields = {
        "blobs": list({blob["digest"]: blob for body in bodies for blob in body["blobs"]}.values()),
        "records": [record for body in bodies for record in body["records"]],
        "continues_from": min(times, default=None),
    }
    return _post(PUT, **bodies[0] | fields)


class Combiner:
    def __init__(self, send: Callable[[Request], Json]) -> None:
        self._send = send
        self._lock = threading.Lock()
        self._queues: WeakValueDictionary[object, _Queue] = WeakValueDictionary()

    def put(self, request: Request) -> Json:
        body, own = request.body, _Put(request)
        items = body["blobs"] + body["records"]
        size = sum(len(item["data"]) + 24 * len(item["refs"]) + len(item.get("namespace", "")) for item in items)
        if len(items) <= _MAX_ITEMS and size <= _MAX_BYTES and "source_thread" not in body:
            with self._lock:
                key = (os.getpid(), body["thread"], body.get("generation"), repr(body["session_metadata"]))
                queue = self._queues.setdefault(key, _Queue())
                queue.waiting.append(own)
            with queue.turn:
                if not own.taken:
                    self._lead(queue, own)
        if own.error:
            raise own.error
        return self._send(request) if own.reply is None else own.reply

    def _lead(self, queue: _Queue, own: _Put) -> None:
        with self._lock:
            queue.waiting.remove(own)
            puts, queue.waiting = [own, *queue.waiting[: _MAX_PUTS - 1]], queue.waiting[_MAX_PUTS - 1 :]
        for put in puts:
            put.taken = True
        reply, error = None, None
        try:
            reply = self._send(_combined(puts))
        except MemoryGraphError as failure:
            error = failure
        if len(puts) > 1 and isinstance(error, FailedPrecondition | InvalidArgument | ResourceExhausted):
            return  # one of them may be the cause, so each is sent alone
        for put in puts:
            put.reply, put.error = reply, error
