"""The part of a recorder that runs and experiments use. Unlike _recorder.py, it does not depend on the client."""

import time
import weakref
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Protocol

from ._scope import Fields

# For this long, an erasure refuses the earlier calls of its user. An older call could bring her data back.
MAX_AGE_SECONDS = 24 * 3600


@dataclass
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
    # By the wall clock, because the monotonic one stops while the machine is suspended.
    queued_at: float = field(default_factory=time.time)
    was_answered: bool = False  # the server has stored or refused it ahead of its turn

    @cached_property
    def fields(self) -> Fields | None:
        """The result of `build`, which would give other ids if it ran again."""
        return self.build()

    def has_expired(self) -> bool:
        return time.time() - self.queued_at >= MAX_AGE_SECONDS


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
