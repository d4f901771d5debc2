"""The position of an event stream, which lets it continue on another node without a gap or a duplicate."""

import json
import time
from collections.abc import Iterator
from typing import Any

import httpx2

from . import _json, _sse
from ._errors import MemoryGraphError, error_from_reply
from ._retry import CONNECT_SECONDS, Attempts, Nodes, Request
from .types import Event

SILENCE_SECONDS = 40.0  # the server sends a comment every 15 s
STABLE_SECONDS = 1.0


class Feed:
    """One subscription across its connections. It does no I/O, so both clients share it."""

    def __init__(self, nodes: Nodes, params: dict[str, Any], retry_timeout: float) -> None:
        self._retry_timeout = retry_timeout
        self._attempts = Attempts(nodes, Request("GET", "/v1/events", params=params), retry_timeout, retry_timeout)
        self._parser = _sse.Parser()
        self._last_id = b""
        self._frames, self._connected = 0, 0.0

    def next(self) -> dict[str, Any]:
        """Return the arguments of httpx2's `stream` for the next connection."""
        self._parser, self._frames, self._connected = _sse.Parser(), 0, time.monotonic()
        headers = {"Accept": "text/event-stream"}
        if self._last_id:
            headers["Last-Event-ID"] = self._last_id.decode()
        timeout = httpx2.Timeout(SILENCE_SECONDS, connect=CONNECT_SECONDS)
        return self._attempts.next() | {"headers": headers, "timeout": timeout}

    def read(self, chunk: bytes) -> Iterator[Event]:
        for frame in self._parser.feed(chunk):
            if frame.get(b"event") == b"error":
                raise error_from_reply(200, frame[b"data"])
            self._frames += 1
            self._last_id = frame.get(b"id", self._last_id)
            if b"data" in frame and b"event" not in frame:
                yield _json.decode(Event, json.loads(frame[b"data"]))

    def failed(self, failure: MemoryGraphError | httpx2.RequestError) -> float:
        """Return the seconds to wait before the next connection, or raise the error that ends the stream."""
        # A connection that brought more than the greeting, or lasted, has worked: the outage begins now.
        if self._frames > 1 or self._frames and time.monotonic() - self._connected > STABLE_SECONDS:
            self._attempts.restart(self._retry_timeout)
        return self._attempts.failed(failure)
