"""The exceptions of the client, one for each gRPC code that a caller can act on."""

import json
from typing import Any


class MemoryGraphError(Exception):
    """A call failed. docs/reference/errors.md lists the reasons."""

    status: str = "UNKNOWN"
    """The name of the gRPC code."""
    reason: str = ""
    """The server's stable reason, such as MEMORY_CHANGED. Empty if no server answered."""
    field: str = ""
    """The path of the request field at fault, such as `input[3].role`, if there is one."""
    retry_after: float | None = None
    """Seconds after which a retry can succeed. None if the error will not go away by itself."""
    may_have_happened: bool = False
    """A write may have taken effect. Repeat it with `idempotency_key`, and it takes effect once."""
    idempotency_key: str | None = None

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.metadata: dict[str, str] = {}


class InvalidArgument(MemoryGraphError):
    status = "INVALID_ARGUMENT"


class NotFound(MemoryGraphError):
    status = "NOT_FOUND"


class AlreadyExists(MemoryGraphError):
    status = "ALREADY_EXISTS"


class Aborted(MemoryGraphError):
    """A concurrent change won, as in a failed compare-and-set: read again, then retry."""

    status = "ABORTED"


class FailedPrecondition(MemoryGraphError):
    status = "FAILED_PRECONDITION"


class OutOfRange(MemoryGraphError):
    status = "OUT_OF_RANGE"


class ResourceExhausted(MemoryGraphError):
    status = "RESOURCE_EXHAUSTED"


class Unauthenticated(MemoryGraphError):
    status = "UNAUTHENTICATED"


class PermissionDenied(MemoryGraphError):
    status = "PERMISSION_DENIED"


class Unavailable(MemoryGraphError):
    """No node could serve the call before its timeout."""

    status = "UNAVAILABLE"


class DeadlineExceeded(MemoryGraphError):
    status = "DEADLINE_EXCEEDED"


_BY_STATUS = {kind.status: kind for kind in MemoryGraphError.__subclasses__()}
_PROXY_FAILURES = (408, 429, 502, 503, 504)


def error_from_reply(http_status: int, body: bytes) -> MemoryGraphError:
    """Decode an error reply, which may come from a proxy or another service instead of the server."""
    try:
        status: dict[str, Any] = json.loads(body)
        message, name, reason = status["message"], status["status"], status["reason"]
    except ValueError, KeyError, TypeError:
        kind = Unavailable if http_status in _PROXY_FAILURES else MemoryGraphError
        return kind(f"HTTP {http_status}, not a reply of memory-graph: {body[:200]!r}")
    field = status.get("field") or ""
    error = _BY_STATUS.get(name, MemoryGraphError)(message if field in message else f"{field}: {message}")
    error.status, error.reason, error.field = name, reason, field
    for detail in status.get("details") or []:
        error.metadata.update(detail.get("metadata") or {})
        if "retry_delay" in detail:
            error.retry_after = float(detail["retry_delay"].removesuffix("s"))
    return error
