"""Client for LLM Memory Graph: record model calls, search them, and give agents a memory."""

from ._blocks import application_calls, session
from ._client import AsyncClient, Client
from ._errors import (
    Aborted,
    AlreadyExists,
    DeadlineExceeded,
    FailedPrecondition,
    InvalidArgument,
    MemoryGraphError,
    NotFound,
    OutOfRange,
    PermissionDenied,
    ResourceExhausted,
    Unauthenticated,
    Unavailable,
)
from ._pages import pages
from ._prompts import Prompt
from ._queue import flush
from ._recorder import Recorder
from ._wrap import wrap

__version__ = "0.11.0"

__all__ = [
    "Aborted",
    "AlreadyExists",
    "AsyncClient",
    "Client",
    "DeadlineExceeded",
    "FailedPrecondition",
    "InvalidArgument",
    "MemoryGraphError",
    "NotFound",
    "OutOfRange",
    "PermissionDenied",
    "Prompt",
    "Recorder",
    "ResourceExhausted",
    "Unauthenticated",
    "Unavailable",
    "application_calls",
    "flush",
    "pages",
    "session",
    "wrap",
]
