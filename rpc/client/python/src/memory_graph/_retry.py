"""Which node a call goes to, and whether and when it is repeated. It does no I/O, so both clients share it."""

import math
import random
import re
import ssl
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import httpx2

from . import _json
from ._errors import DeadlineExceeded, MemoryGraphError, Unavailable
from ._routes import READ_ROUTES, WRITE_ROUTES

CONNECT_SECONDS = 3.0
FIRST_PAUSE_SECONDS = 0.02
MAX_PAUSE_SECONDS = 1.0
MAX_SERVER_TIMEOUT_SECONDS = 600.0


def _pattern(routes: list[str]) -> re.Pattern[str]:
    """Match `METHOD /path` for any of the routes. A {variable} is one path segment."""
    return re.compile("|".join("[^/]+".join(map(re.escape, re.split(r"\{\w+\}", route))) for route in routes))


# Every GET is a read too. Other writes administer the cluster, and are repeated only if they surely did not happen.
_READ = _pattern(READ_ROUTES)
_REPEATABLE_WRITE = _pattern(WRITE_ROUTES)


@dataclass(frozen=True)
class Request:
    """One call of the HTTP API."""

    method: str
    path: str
    body: Any = None
    params: dict[str, Any] | None = None
    idempotency_key: str | None = None
    # A put of one memory that gets the latest call of the current run as its source.
    derived: bool = False
    # The least seconds for the call and for one attempt, if the server is known to take long.
    min_timeout: float = 0.0
    # The most seconds for the call, if the caller can do without the reply. The nodes share them.
    max_timeout: float = math.inf
    on_reply: Callable[[], None] = lambda: None
    consistency: str | None = None
    # Its reply is a stream, which may take any time.
    streams: bool = False


class Nodes:
    """The base URLs of a cluster. Calls stay on one node until it fails, and then move to the next."""

    def __init__(self, urls: list[str]) -> None:
        self.urls = urls
        self.current = random.randrange(len(urls))

    def leave(self, index: int) -> None:
        if self.current == index:
            self.current = (index + 1) % len(self.urls)


class Attempts:
    """The attempts of one call, within `timeout` seconds."""

    def __init__(self, nodes: Nodes, request: Request, timeout: float, attempt_timeout: float) -> None:
        self._nodes, self._request = nodes, request
        timeout, attempt_timeout = max(timeout, request.min_timeout), max(attempt_timeout, request.min_timeout)
        timeout = min(timeout, request.max_timeout)
        attempt_timeout = min(attempt_timeout, request.max_timeout / len(nodes.urls))
        self._deadline = time.monotonic() + timeout
        self._attempt_timeout = attempt_timeout if len(nodes.urls) > 1 else timeout
        self._content = None if request.body is None else _json.encode(request.body)
        self._target = request.path + ("?" + query if (query := _json.query(request.params or {})) else "")
        route = f"{request.method} {request.path.partition('?')[0]}"
        self._writes = request.method != "GET" and not _READ.fullmatch(route)
        self._repeatable = not self._writes or bool(_REPEATABLE_WRITE.fullmatch(route))
        self._key = request.idempotency_key or (uuid.uuid4().hex if self._writes else None)
        self._index = self._count = 0
        self._uncertain = False
        self._has_replied = False
        self._declined = False  # a node that builds an index has refused the call without waiting
        self._errors: dict[str, MemoryGraphError] = {}

    def next(self) -> dict[str, Any]:
        """Return the arguments of httpx2's `request` for the next attempt."""
        self._index = self._nodes.current
        seconds = max(self._deadline - time.monotonic(), 0.01)
        if self._declined and self._count < len(self._nodes.urls):
            seconds /= 2  # leaves time to return to that node if the others do not answer
        if self._repeatable:
            seconds = min(seconds, self._attempt_timeout)
        headers = {"memory-graph-timeout": f"{min(seconds, MAX_SERVER_TIMEOUT_SECONDS):.3f}s"}
        if self._can_fail_over():
            headers["memory-graph-failover"] = "true"
        if self._request.consistency:
            headers["memory-graph-consistency"] = self._request.consistency
        if self._key:
            headers["Idempotency-Key"] = self._key
            if not self._request.idempotency_key:
                headers["memory-graph-key-life"] = "retry"
        return {
            "method": self._request.method,
            "url": self._nodes.urls[self._index] + self._target,
            "content": self._content,
            "headers": headers,
            "timeout": httpx2.Timeout(seconds, connect=min(seconds, CONNECT_SECONDS)),
        }

    def _can_fail_over(self) -> bool:
        """Report whether this is a read with an untried node after the current one."""
        return not self._writes and self._count < len(self._nodes.urls) - 1

    def restart(self, timeout: float) -> None:
        """Forget the failures so far, and allow another `timeout` seconds."""
        self._deadline, self._count, self._errors = time.monotonic() + timeout, 0, {}

    def forbid_repeats(self) -> None:
        """Make the next failure final, because the caller has a part of the reply."""
        self._has_replied = self._uncertain = True

    def failed(self, failure: MemoryGraphError | httpx2.RequestError) -> float:
        """Return the seconds to wait before the next attempt, or raise the error of the call."""
        error = failure if isinstance(failure, MemoryGraphError) else _from_transport(failure)
        lost = isinstance(error, Unavailable | DeadlineExceeded)
        unsent = isinstance(failure, httpx2.ConnectError | httpx2.ConnectTimeout | httpx2.PoolTimeout)
        uncertain = lost and not unsent and error.metadata.get("not_proposed") != "true"
        self._uncertain |= uncertain
        transient = lost or error.retry_after is not None or error.reason in ("PLAN_STALE", "TEMPLATE_STALE")
        if not transient:
            raise self._final(error)
        self._nodes.leave(self._index)
        if self._has_replied or uncertain and not self._repeatable:
            raise self._final(error)
        self._errors[self._nodes.urls[self._index]] = error
        self._declined |= self._can_fail_over() and error.reason == "INDEX_BUILDING"
        self._count += 1
        rounds, within_round = divmod(self._count, len(self._nodes.urls))
        pause = 0.0
        if within_round == 0:  # every node has been tried
            ceiling = min(FIRST_PAUSE_SECONDS * 2 ** min(rounds, 10), MAX_PAUSE_SECONDS)
            returning = self._declined and rounds == 1
            pause = 0.0 if returning else max(random.uniform(ceiling / 2, ceiling), error.retry_after or 0)
            self._attempt_timeout = min(self._attempt_timeout * 2, MAX_SERVER_TIMEOUT_SECONDS)
        if time.monotonic() + pause >= self._deadline:
            tried = "; ".join(f"{url}: {cause}" for url, cause in self._errors.items())
            error.args = (f"{self._request.method} {self._request.path}: {tried} (the retry timeout has expired)",)
            raise self._final(error)
        return pause

    def _final(self, error: MemoryGraphError) -> MemoryGraphError:
        error.may_have_happened, error.idempotency_key = self._writes and self._uncertain, self._key
        return error


def _from_transport(failure: httpx2.RequestError) -> MemoryGraphError:
    kind: type[MemoryGraphError] = DeadlineExceeded if isinstance(failure, httpx2.ReadTimeout) else Unavailable
    cause: BaseException | None = failure
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):  # a retry would hide it until the timeout
            kind = MemoryGraphError
        cause = cause.__cause__ or cause.__context__
    error = kind(f"{type(failure).__name__}: {failure}")
    error.__cause__ = failure
    return error
