"""An operation is a generator that yields requests and receives their replies, so one serves both kinds of caller."""

import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from .._client import AsyncClient, Client
from .._errors import DeadlineExceeded, MemoryGraphError, Unavailable
from .._retry import Request
from ..types import Json
from ._combine import PUT, Combiner
from ._direct import DirectClient

type Operation[T] = Generator[Request, Any, T]
Url = str | Sequence[str] | Client | AsyncClient | None

BATCH_ITEMS = 1000
BATCH_BYTES = 2 << 20
FAIL_FAST_SECONDS = 2.0


class Connection:
    """A synchronous and an asynchronous client with the same settings."""

    def __init__(self, url: Url) -> None:
        given = url if isinstance(url, Client | AsyncClient) else Client(url)
        client, self._async_client = object.__new__(Client), object.__new__(AsyncClient)
        vars(client).update(vars(given))
        vars(self._async_client).update(vars(given))
        self._client = DirectClient(client)
        self.cluster = (frozenset(given._nodes.urls), given._settings["headers"])
        self._combiner = Combiner(self._send_now, self._asend_now)
        self._outages: dict[str, tuple[float, str]] = {}  # by thread: until when to fail fast, and why

    @contextmanager
    def _failing_fast(self, request: Request) -> Iterator[None]:
        """Once a put has timed out, fail those that queued behind it. Each would keep the run waiting as long again."""
        thread = request.body["thread"] if request.path == PUT else None
        if thread and (outage := self._outages.get(thread)) and time.monotonic() < outage[0]:
            raise Unavailable(f"a checkpoint of thread {thread!r} is not saved, like the one before it: {outage[1]}")
        try:
            yield
        except (Unavailable, DeadlineExceeded) as error:
            if thread:
                now = time.monotonic()
                recent = {name: outage for name, outage in list(self._outages.items()) if now < outage[0]}
                self._outages = recent | {thread: (now + FAIL_FAST_SECONDS, str(error))}
            raise
        if self._outages:
            self._outages = {}

    def _send_now(self, request: Request) -> Any:
        with self._failing_fast(request):
            return self._client.send(request, Json)

    async def _asend_now(self, request: Request) -> Any:
        with self._failing_fast(request):
            return await self._async_client._send(request, Json)

    def _send(self, request: Request) -> Any:
        return self._combiner.put(request) if request.path == PUT else self._send_now(request)

    async def _asend(self, request: Request) -> Any:
        return await (self._combiner.aput(request) if request.path == PUT else self._asend_now(request))

    def run[T](self, operation: Operation[T]) -> T:
        try:
            request = next(operation)
            while True:
                try:
                    reply = self._send(request)
                except MemoryGraphError as error:
                    request = operation.throw(error)
                else:
                    request = operation.send(reply)
        except StopIteration as end:
            result: T = end.value
            return result

    async def arun[T](self, operation: Operation[T]) -> T:
        try:
            request = next(operation)
            while True:
                try:
                    reply = await self._asend(request)
                except MemoryGraphError as error:
                    request = operation.throw(error)
                else:
                    request = operation.send(reply)
        except StopIteration as end:
            result: T = end.value
            return result


def batches[T](items: Iterable[T], size: Callable[[T], int] = lambda _: 0) -> Iterator[list[T]]:
    """Split items into lists that fit into one request each."""
    batch: list[T] = []
    total = 0
    for item in items:
        more = size(item)
        if batch and (len(batch) == BATCH_ITEMS or total + more > BATCH_BYTES):
            yield batch
            batch, total = [], 0
        batch.append(item)
        total += more
    if batch:
        yield batch
