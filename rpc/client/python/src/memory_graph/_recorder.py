"""The bounded queue and the thread that send recorded calls to the server."""

import atexit
import logging
import os
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any

from ._client import Client
from ._errors import DeadlineExceeded, MemoryGraphError, Unavailable

log = logging.getLogger("memory_graph")

EXIT_SECONDS = 5.0
RETRY_TIMEOUT_SECONDS = 600.0  # for one call while the server is unavailable
IDLE_SECONDS = 60.0
# The thread polls, because waking it would take the processor and the interpreter lock from a call that is returning.
POLL_SECONDS = 0.05
LOG_INTERVAL_SECONDS = 10.0

Build = Callable[[], dict[str, Any]]

_recorders: "weakref.WeakSet[Recorder]" = weakref.WeakSet()
# What to call at exit for each model call that has not ended, so that it is recorded as far as it got.
unfinished: "dict[int, weakref.WeakMethod[Callable[[], None]]]" = {}


class Recorder:
    """Sends calls in order from a background thread. A full queue drops the new call, and never blocks.

    The queue holds at most `max_calls` calls and `max_bytes` of their bodies. `recorded` and `dropped` count the calls
    of this process. At exit the recorder gets `exit_timeout` seconds to send the rest.
    """

    def __init__(
        self,
        client: Client | None = None,
        *,
        max_calls: int = 10_000,
        max_bytes: int = 128 << 20,
        exit_timeout: float = EXIT_SECONDS,
    ) -> None:
        if not isinstance(client, Client | None):
            raise TypeError("a Recorder needs a memory_graph.Client, also for asynchronous SDKs")
        self.client = client or Client()
        self.client._http()  # its imports must not be in progress in the thread when the application forks
        self.max_calls, self.max_bytes, self.exit_timeout = max_calls, max_bytes, exit_timeout
        self._reset()
        _recorders.add(self)

    def _reset(self) -> None:
        # Reentrant, because the garbage collector may finish an abandoned stream in a thread that holds it.
        self._changed = threading.Condition(threading.RLock())
        self._queue: deque[tuple[str, int, Build]] = deque()  # the first is being sent
        self._bytes = self.recorded = self.dropped = 0
        self._running = self._exit_hooked = False
        self._needed_until = 0.0
        self._logged: dict[str, float] = {}

    def flush(self, timeout: float | None = 30.0) -> bool:
        """Wait until every queued call is sent or dropped. Return False if `timeout` seconds pass first."""
        with self._changed:
            self._changed.notify_all()
            return self._changed.wait_for(lambda: not self._queue, timeout)

    def _start(self) -> None:
        """Start the thread when a model call begins: it may end in a finalizer or at exit, where none can start."""
        with self._changed:
            self._needed_until = time.monotonic() + IDLE_SECONDS
            if not self._running:
                threading.Thread(target=self._run, name="memory-graph-recorder", daemon=True).start()
                self._running = True
            if not self._exit_hooked and (processes := sys.modules.get("multiprocessing.util")):
                processes.Finalize(None, _at_exit, exitpriority=0)  # its children skip atexit
                self._exit_hooked = True

    def _submit(self, label: str, size: int, build: Build) -> None:
        with self._changed:
            if len(self._queue) < self.max_calls and self._bytes + size <= self.max_bytes:
                self._queue.append((label, size, build))
                self._bytes += size
                return
        self._drop(label, "the queue is full")

    def _drop(self, label: str, cause: str, detail: object = None) -> None:
        with self._changed:
            self.dropped += 1
        self._warn(cause, "dropped a call (%s): %s; %d dropped so far", label, detail or cause, self.dropped)

    def _warn(self, cause: str, message: str, *args: object) -> None:
        now = time.monotonic()
        due = now >= self._logged.get(cause, now)
        if due:
            self._logged[cause] = now + LOG_INTERVAL_SECONDS
        log.log(logging.WARNING if due else logging.DEBUG, "memory_graph: " + message, *args)

    def _run(self) -> None:
        while True:
            with self._changed:
                while not self._queue:
                    if unfinished:
                        self._needed_until = time.monotonic() + IDLE_SECONDS
                    elif time.monotonic() > self._needed_until:
                        self._running = False
                        return
                    self._changed.wait(POLL_SECONDS)
                label, size, build = self._queue[0]
            try:
                self._send(label, build())
            except Exception as error:
                self._drop(label, type(error).__name__, error)
            del build
            with self._changed:
                self._queue.popleft()
                self._bytes -= size
                self._changed.notify_all()

    def _send(self, label: str, call: dict[str, Any]) -> None:
        give_up = time.monotonic() + RETRY_TIMEOUT_SECONDS
        while True:
            try:
                reply = self.client.record_call(**call)  # it has its times, so the server recognizes a repeat
                break
            except MemoryGraphError as error:
                if error.field.startswith("output") and call.pop("output", None) is not None:
                    self._warn("output", "dropped the output of a call (%s): %s", label, error)
                    continue
                transient = isinstance(error, Unavailable | DeadlineExceeded) or error.retry_after is not None
                if not transient or time.monotonic() > give_up:
                    raise
                self._warn("retry", "cannot record yet, %d calls are queued: %s", len(self._queue), error)
                time.sleep(min(error.retry_after or 0.1, LOG_INTERVAL_SECONDS))
        self.recorded += 1
        for refused in reply["refused"]:
            self._warn("refused", "dropped %s of a call (%s): %s", refused["field"], label, refused["reason"])

    def _close(self) -> None:
        lost = 0 if self.flush(self.exit_timeout) else len(self._queue)
        self.exit_timeout = 0  # multiprocessing and atexit may both call this
        if (self.dropped or lost) and "exit" not in self._logged:
            cause = f", {lost} of them unsent to {','.join(self.client._nodes.urls)} at exit" if lost else ""
            self._warn("exit", "dropped %d calls in all%s", self.dropped + lost, cause)


def flush(timeout: float | None = 30.0) -> bool:
    """Wait until the finished calls of all wrapped clients are sent or dropped. Return False on timeout."""
    began = time.monotonic()
    return all(
        recorder.flush(None if timeout is None else max(timeout - (time.monotonic() - began), 0))
        for recorder in list(_recorders)
    )


@atexit.register
def _at_exit() -> None:
    for reference in list(unfinished.values()):
        if finish := reference():
            finish()
    for recorder in list(_recorders):
        recorder._close()


def _after_fork() -> None:
    """The parent sends what it had queued, and the child has neither its thread nor a usable lock."""
    unfinished.clear()
    for recorder in list(_recorders):
        recorder._reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
