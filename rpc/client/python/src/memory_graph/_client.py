"""The two clients: the I/O under the calls of _calls.py and the policy of _retry.py."""

import asyncio
import json
import os
import ssl
import threading
import time
from collections.abc import AsyncGenerator, Generator, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any, cast

import httpx2

from . import _config, _json, _ndjson, _privacy, _run
from ._calls import Calls, any_route
from ._errors import MemoryGraphError, Unavailable, error_from_reply
from ._evaluation import AwaitingCalls, BlockingCalls, EvaluationCalls
from ._events import Feed
from ._experiments import Evaluators, Experiment, Task
from ._prompts import Cache, Consistency, Content, Lookup, Prompt, Query
from ._retry import Attempts, Nodes, Request
from ._task_recall import with_task_traces
from .types import Erasure, Event, Export, Json, PromptVersion, RunPage

_ENDED = "the node ended the event stream"
MAX_CONNECTIONS = 32  # for the unary calls of one event loop


class _Base(Calls, EvaluationCalls):
    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        api_key: str | None = None,
        tenant: str | None = None,
        tls: ssl.SSLContext | None = None,
        timeout: float = 30.0,
        attempt_timeout: float = 5.0,
    ) -> None:
        """Configure a client; it connects on first use.

        `url` is one or more addresses of a cluster, by default MEMORY_GRAPH_ADDRESS or 127.0.0.1:50051. `timeout` is
        the seconds for a call with all its retries. A node that has not answered after `attempt_timeout` seconds is
        left for the next one; that time doubles once all have been tried.
        """
        if not (timeout > 0 and attempt_timeout > 0):
            raise ValueError("timeout and attempt_timeout must be positive")
        tls = tls or _config.tls_from_environment()
        headers = _config.headers(api_key, tenant)
        self._nodes = Nodes(_config.base_urls(url, tls=tls is not None, has_key="Authorization" in headers))
        self._timeouts = (timeout, attempt_timeout)
        # The server closes a connection after a minute without use.
        limits = httpx2.Limits(max_connections=None, max_keepalive_connections=MAX_CONNECTIONS, keepalive_expiry=30)
        self._settings: dict[str, Any] = {"headers": headers, "verify": tls or True, "limits": limits}
        # A connection belongs to the process, and to the event loop, that opened it.
        self._pools: dict[tuple[int, asyncio.AbstractEventLoop | None], Any] = {}
        self._prompts = Cache()

    def _identity(self) -> tuple[object, ...]:
        """Return the settings, other than TLS, in which clients must agree to stand in for each other."""
        return (*self._nodes.urls, *self._settings["headers"].items(), *self._timeouts)

    def _feed(self, after: str | None, retry_timeout: float, fields: dict[str, Any]) -> Feed:
        return Feed(self._nodes, {"after_event_id": after, **fields}, retry_timeout)


def _reply(status: int, body: bytes, kind: Any) -> Any:
    if status == 200:
        try:
            return _json.decode(kind, json.loads(body))
        except ValueError:
            pass
    raise error_from_reply(status, body)


def _reply_of(response: httpx2.Response, kind: Any) -> Any:
    if _ndjson.is_stream(response):
        return {"messages": _ndjson.messages(response.content)}
    return _reply(response.status_code, response.content, kind)


@contextmanager
def unless_sources_refused() -> Iterator[None]:
    """Suppress the refusal of implied sources: they may have been deleted, or be in another cluster or tenant."""
    try:
        yield
    except MemoryGraphError as error:
        if "source_ids" not in str(error):  # NOT_FOUND names its field only in the message
            raise


def _with_sources(request: Request, sources: list[str]) -> Request:
    return replace(request, body=request.body | {"source_ids": sources}, derived=False)


def _is_feed(response: httpx2.Response) -> bool:
    return response.status_code == 200 and response.headers.get("content-type", "").startswith("text/event-stream")


class Client(_Base, BlockingCalls):
    """A client for a cluster. Threads may share it, and it keeps working in the child of a fork."""

    def _http(self) -> httpx2.Client:
        owner = (os.getpid(), None)
        pool: httpx2.Client = self._pools.get(owner) or self._pools.setdefault(owner, httpx2.Client(**self._settings))
        return pool

    def _send(self, request: Request, reply: Any) -> Any:
        if request.derived and (run := _run.current()) and (sources := run.trail().sources()):
            with unless_sources_refused():
                return self._send(_with_sources(request, sources), reply)
        request = with_task_traces(request)
        http = self._http()
        attempts = Attempts(self._nodes, request, *self._timeouts)
        while True:
            try:
                response = http.request(**attempts.next())
                request.on_reply()
                return _reply_of(response, reply)
            except (MemoryGraphError, httpx2.RequestError) as failure:
                pause = attempts.failed(failure)
            time.sleep(pause)

    def stream(
        self, /, method: str, path: str, body: Any = None, *, params: Json | None = None, **fields: Any
    ) -> Generator[Json]:
        """Yield the messages of any streaming route as they arrive. It takes the arguments of `request`.

        The call has no deadline. It moves to another node only before its first message, and raises afterwards.
        """
        return self._stream(any_route(method, path, body, params, fields.pop("idempotency_key", None), fields))

    def _stream(self, request: Request) -> Generator[Json]:
        stream = _ndjson.Stream(self._nodes, request, self._timeouts[0])
        while True:
            try:
                with self._http().stream(**stream.next()) as response:
                    if not _ndjson.is_stream(response):
                        response.read()
                        yield _reply_of(response, Json)
                        return
                    for chunk in response.iter_bytes():
                        yield from stream.read(chunk)
                stream.end()
                return
            except (MemoryGraphError, httpx2.RequestError) as failure:
                pause = stream.failed(failure)
            time.sleep(pause)

    def _follow[T](self, steps: _privacy.Steps[T]) -> T:
        reply: Any = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as end:
                return cast(T, end.value)
            if not isinstance(step, Request):
                time.sleep(step)
            elif step.streams:
                reply = list(self._stream(step))
            else:
                reply = self._send(step, Json)

    def export(
        self,
        /,
        *,
        user: str | None = None,
        include_archives: bool = False,
        omit_archives: bool = False,
        omit_shared: bool = False,
        **fields: Any,
    ) -> Export:
        """Return the nodes and edges of a user, or of `session_ids`, `session_keys` or a `metadata_key` and its value.

        If sessions are archived, it raises FailedPrecondition, unless `include_archives` restores them first or
        `omit_archives` accepts them without their contents. The export of a user or a metadata value lacks the
        sessions with several users, and raises the same unless `omit_shared` accepts that.
        """
        return self._follow(_privacy.export({"user": user, **fields}, include_archives, omit_archives, omit_shared))

    def erase(
        self, /, *, user: str | None = None, wait: bool = True, wait_timeout: float = 600.0, **fields: Any
    ) -> Erasure:
        """Irreversibly erase a user, a `session_id`, or a `metadata_key` and its value; or raise NotFound.

        It waits until the erasure has `finished_at`. Check its `state`, and keep its `receipt`. After `wait_timeout`
        seconds it raises DeadlineExceeded, with `erasure_id` in its metadata, and the erasure goes on.

        `finish` decides the list of an incomplete erasure. It must decide every record, or InvalidArgument is raised.
        """
        return self._follow(_privacy.erase({"user": user, **fields}, wait, wait_timeout))

    def get_erasure(self, erasure_id: str) -> Erasure:
        """Return an erasure, which has ended if it has `finished_at`; or raise NotFound."""
        return self._follow(_privacy.get_erasure(erasure_id))

    def events(self, after: str | None = None, *, retry_timeout: float = 300.0, **fields: Any) -> Generator[Event]:
        """Yield the events after the id `after`, or from the first iteration on, whichever nodes fail meanwhile.

        `fields` are `from_beginning`, `session_id` and `event_types`. It raises Unavailable if no node has served the
        stream for `retry_timeout` seconds.
        """
        feed = self._feed(after, retry_timeout, fields)
        while True:
            try:
                with self._http().stream(**feed.next()) as response:
                    if not _is_feed(response):
                        raise error_from_reply(response.status_code, response.read())
                    for chunk in response.iter_bytes():
                        yield from feed.read(chunk)
                raise Unavailable(_ENDED)
            except (MemoryGraphError, httpx2.RequestError) as failure:
                pause = feed.failed(failure)
            time.sleep(pause)

    def get_prompt(
        self,
        name: str,
        *,
        version: int | None = None,
        label: str | None = None,
        cache_ttl: float = 60.0,
        fallback: Content | None = None,
        consistency: Consistency | None = None,
    ) -> Prompt:
        """Return a prompt, by default the version with the label `production`, with the text of those that it includes.

        After `cache_ttl` seconds the cached version is still returned, and refreshed in the background; with 0 every
        call asks the server first. `fallback` is used if the prompt is neither cached nor available.
        With `consistency="local"` a node answers from its own state, even without a quorum.
        """
        lookup = Lookup(self._prompts, Query(name, version, label, consistency), cache_ttl, fallback)

        def fetch() -> None:
            with lookup.fetching():
                lookup.store(self._send(lookup.request, PromptVersion))

        def refresh() -> None:
            with suppress(RuntimeError):  # the client was closed meanwhile
                fetch()

        if lookup.waits:
            fetch()
        elif lookup.refreshes:
            with suppress(RuntimeError):  # no thread can start, as during shutdown
                threading.Thread(target=refresh, name="memory-graph-prompt", daemon=True).start()
        return lookup.result()

    def run_experiment(
        self,
        dataset: str,
        name: str,
        task: Task,
        evaluators: Evaluators | None = None,
        *,
        concurrency: int = 4,
        repetitions: int = 1,
        **fields: Any,
    ) -> RunPage:
        """Run `task(item)` and each `evaluator(output, item)` on a dataset in threads, and store a new run.

        An exception becomes the error of its item. `fields` are the `description` and `metadata` of the run.
        Each item runs `repetitions` times, and a comparison averages its scores.
        """
        return Experiment(dataset, name, task, evaluators or {}, concurrency, fields, repetitions).run(self)

    def close(self) -> None:
        """Close the connections."""
        if pool := self._pools.pop((os.getpid(), None), None):
            pool.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _AsyncPool(httpx2.AsyncClient):
    """Unary calls queue at `slots`. A limit in httpx2 would count event streams too, and is slow with many waiters."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.slots = asyncio.Semaphore(MAX_CONNECTIONS)
        self.refreshes: set[asyncio.Task[None]] = set()


class AsyncClient(_Base, AwaitingCalls):
    """Client for asyncio: the same methods, awaitable. Several event loops may use it."""

    def _http(self) -> _AsyncPool:
        owner = (os.getpid(), asyncio.get_running_loop())
        if owner not in self._pools:
            for pid, loop in list(self._pools):
                if loop is not None and loop.is_closed():
                    self._pools.pop((pid, loop), None)
            self._pools[owner] = _AsyncPool(**self._settings)
        pool: _AsyncPool = self._pools[owner]
        return pool

    async def _send(self, request: Request, reply: Any) -> Any:
        if request.derived and (run := _run.current()) and (sources := await run.trail().asources()):
            with unless_sources_refused():
                return await self._send(_with_sources(request, sources), reply)
        request = with_task_traces(request)
        attempts = Attempts(self._nodes, request, *self._timeouts)
        while True:
            try:
                async with self._http().slots:  # it may be closed, and replaced, while the call waits
                    response = await self._http().request(**attempts.next())
                request.on_reply()
                return _reply_of(response, reply)
            except (MemoryGraphError, httpx2.RequestError) as failure:
                pause = attempts.failed(failure)
            await asyncio.sleep(pause)

    def stream(
        self, /, method: str, path: str, body: Any = None, *, params: Json | None = None, **fields: Any
    ) -> AsyncGenerator[Json]:
        """As Client.stream, for `async for`."""
        return self._stream(any_route(method, path, body, params, fields.pop("idempotency_key", None), fields))

    async def _stream(self, request: Request) -> AsyncGenerator[Json]:
        stream = _ndjson.Stream(self._nodes, request, self._timeouts[0])
        while True:
            try:
                async with self._http().stream(**stream.next()) as response:
                    if not _ndjson.is_stream(response):
                        await response.aread()
                        yield _reply_of(response, Json)
                        return
                    async for chunk in response.aiter_bytes():
                        for message in stream.read(chunk):
                            yield message
                stream.end()
                return
            except (MemoryGraphError, httpx2.RequestError) as failure:
                pause = stream.failed(failure)
            await asyncio.sleep(pause)

    async def _follow[T](self, steps: _privacy.Steps[T]) -> T:
        reply: Any = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as end:
                return cast(T, end.value)
            if not isinstance(step, Request):
                await asyncio.sleep(step)
            elif step.streams:
                reply = [message async for message in self._stream(step)]
            else:
                reply = await self._send(step, Json)

    async def export(
        self,
        /,
        *,
        user: str | None = None,
        include_archives: bool = False,
        omit_archives: bool = False,
        omit_shared: bool = False,
        **fields: Any,
    ) -> Export:
        """As Client.export."""
        return await self._follow(
            _privacy.export({"user": user, **fields}, include_archives, omit_archives, omit_shared)
        )

    async def erase(
        self, /, *, user: str | None = None, wait: bool = True, wait_timeout: float = 600.0, **fields: Any
    ) -> Erasure:
        """As Client.erase."""
        return await self._follow(_privacy.erase({"user": user, **fields}, wait, wait_timeout))

    async def get_erasure(self, erasure_id: str) -> Erasure:
        """As Client.get_erasure."""
        return await self._follow(_privacy.get_erasure(erasure_id))

    async def events(
        self, after: str | None = None, *, retry_timeout: float = 300.0, **fields: Any
    ) -> AsyncGenerator[Event]:
        """As Client.events, for `async for`."""
        feed = self._feed(after, retry_timeout, fields)
        while True:
            try:
                async with self._http().stream(**feed.next()) as response:
                    if not _is_feed(response):
                        raise error_from_reply(response.status_code, await response.aread())
                    async for chunk in response.aiter_bytes():
                        for event in feed.read(chunk):
                            yield event
                raise Unavailable(_ENDED)
            except (MemoryGraphError, httpx2.RequestError) as failure:
                pause = feed.failed(failure)
            await asyncio.sleep(pause)

    async def get_prompt(
        self,
        name: str,
        *,
        version: int | None = None,
        label: str | None = None,
        cache_ttl: float = 60.0,
        fallback: Content | None = None,
        consistency: Consistency | None = None,
    ) -> Prompt:
        """As Client.get_prompt."""
        lookup = Lookup(self._prompts, Query(name, version, label, consistency), cache_ttl, fallback)

        async def fetch() -> None:
            with lookup.fetching():
                lookup.store(await self._send(lookup.request, PromptVersion))

        if lookup.waits:
            await fetch()
        elif lookup.refreshes:
            refresh, running = asyncio.create_task(fetch()), self._http().refreshes
            running.add(refresh)
            refresh.add_done_callback(running.discard)
        return lookup.result()

    async def run_experiment(
        self,
        dataset: str,
        name: str,
        task: Task,
        evaluators: Evaluators | None = None,
        *,
        concurrency: int = 4,
        repetitions: int = 1,
        **fields: Any,
    ) -> RunPage:
        """As Client.run_experiment, in tasks of the running event loop."""
        return await Experiment(dataset, name, task, evaluators or {}, concurrency, fields, repetitions).arun(self)

    async def close(self) -> None:
        """Close the connections of the running event loop."""
        if pool := self._pools.pop((os.getpid(), asyncio.get_running_loop()), None):
            for refresh in pool.refreshes:
                refresh.cancel()
            await pool.aclose()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
