"""The part of a recorder that runs and experiments use. Unlike _recorder.py, it does not depend on the client."""

import time
import weakref
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from ._scope import Fields


@dataclass(frozen=True)
class Entry:
    """A queued report. `build` returns its fields, or None if there is nothing to send."""

    label: str
    size: int
    build: Callable[[], Fields | None]
    session_key: str | None = None
    # Gets the fields and the reply, which is None if the report was dropped.
    done: Callable[[Fields, Mapping[str, Any] | None], None] = lambda *_: None
    is_call: bool = True  # otherwise it completes an earlier call
    # False while `build` needs the reply to an earlier entry. The two then go in separate requests.
    ready: Callable[[], bool] = lambda: True


class Queue(Protocol):
    """Recorder implements it."""

    _failing: bool

    def flush(self, timeout: float | None) -> bool: ...
    def _amend(self, label: str, size: int, build: Callable[[], Fields | None], ready: Callable[[], bool]) -> None: ...
    def _close(self, began: float) -> None: ...
    def _reset(self) -> None: ...


_recorders: weakref.WeakSet[Queue] = weakref.WeakSet()


def flush(timeout: float | None = 30.0) -> bool:
    """Wait until the finished calls of all wrapped clients are sent or dropped. Return False on timeout."""
    began = time.monotonic()
    return all(
        recorder.flush(None if timeout is None else max(timeout - (time.monotonic() - began), 0))
        for recorder in list(_recorders)
    )
