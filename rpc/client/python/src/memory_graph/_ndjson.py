"""The replies of streaming routes: one JSON message to a line, and an error as the last line."""

import json
from collections.abc import Iterator
from typing import Any

import httpx2

from ._errors import MemoryGraphError, Unavailable, error_from_reply
from ._events import SILENCE_SECONDS
from ._retry import CONNECT_SECONDS, Attempts, Nodes, Request
from .types import Json


def is_stream(response: httpx2.Response) -> bool:
    return response.status_code == 200 and response.headers.get("content-type", "").startswith("application/x-ndjson")


def messages(body: bytes) -> list[Json]:
    """Return the messages of a whole reply."""
    *lines, rest = body.split(b"\n")
    _check_end(rest)
    return [_message(line) for line in lines]


def _message(line: bytes) -> Json:
    try:
        message = json.loads(line)
    except ValueError:
        message = None
    if not isinstance(message, dict):
        raise error_from_reply(200, line)
    if message.keys() == {"error"}:
        raise error_from_reply(200, json.dumps(message["error"]).encode())
    return message


def _check_end(rest: bytes) -> None:
    if rest.strip():  # a heartbeat is a space
        raise Unavailable("the stream ended inside a message")


class Stream:
    """One streaming call, which is repeated only until its first message. It does no I/O, so both clients share it."""

    def __init__(self, nodes: Nodes, request: Request, timeout: float) -> None:
        self._attempts = Attempts(nodes, request, timeout, timeout)
        self._timeout = httpx2.Timeout(max(timeout, SILENCE_SECONDS), connect=CONNECT_SECONDS)
        self._rest: list[bytes] = []
        self._has_begun = False

    def next(self) -> dict[str, Any]:
        """Return the arguments of httpx2's `stream` for the next attempt. The server gets no deadline."""
        self._rest = []
        arguments = self._attempts.next()
        del arguments["headers"]["memory-graph-timeout"]
        return arguments | {"timeout": self._timeout}

    def read(self, chunk: bytes) -> Iterator[Json]:
        self._rest.append(chunk)
        if b"\n" not in chunk:
            return
        *lines, rest = b"".join(self._rest).split(b"\n")
        self._rest = [rest]
        for message in map(_message, lines):
            self._has_begun = True
            yield message

    def end(self) -> None:
        _check_end(b"".join(self._rest))

    def failed(self, failure: MemoryGraphError | httpx2.RequestError) -> float:
        """Return the seconds to wait before the next attempt, or raise the error that ends the stream."""
        if self._has_begun:
            self._attempts.forbid_repeats()
        return self._attempts.failed(failure)
