"""The bounded queue and the thread that send recorded calls to the server."""

import atexit
import logging
import math
import os
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from . import _sigterm, _uvicorn
from ._batch import MAX_CALLS, Batcher
from ._client import Client
from ._continuation import Continuations, Conversation
from ._errors import DeadlineExceeded, FailedPrecondition, InvalidArgument, MemoryGraphError, Unavailable
from ._queue import Entry, _recorders
from ._scope import Fields
from .types import RecordedCall

log = logging.getLogger("memory_graph")

EXIT_SECONDS = 5.0
# An outage looks like a call that always times out. After this long, the recorder tells them apart with another call.
PROBE_SECONDS = 600.0
LAST_RETRY_SECONDS = 60.0  # once the server has taken that other call, because the outage may just have ended
IDLE_SECONDS = 60.0
# The thread polls, because waking it would take the processor and the interpreter lock from a call that is returning.
POLL_SECONDS = 0.05
LOG_INTERVAL_SECONDS = 10.0
_MAX_LOGGED_SESSIONS = 10
# A call is worth recording without these, if the server refuses them because they exceed a limit.
_OPTIONAL = ("output", "documents", "agent", "infer_handoffs", "handoffs", "host", "tool_executions")


# What to call at exit for each model call that has not ended, so that it is recorded as far as it got.
unfinished: dict[int, weakref.WeakMethod[Callable[[], None]]] = {}


class Recorder:
    """Sends calls in order from a background thread, and a backlog in batches.

    The queue holds at most `max_calls` calls and `max_bytes` of their bodies. When full, it drops the new call, and
    never blocks. `recorded` and `dropped` count the calls of this process. At exit the recorder gets `exit_timeout`
    seconds to send the rest.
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
        self._queue: deque[Entry] = deque()  # an entry stays until it is sent or dropped
        self._bytes = self.recorded = self.dropped = 0
        self._running = self._exit_hooked = self._failing = False
        self._continuations = Continuations()
        self._batcher = Batcher(self._continuations)
        self._needed_until = 0.0
        self._logged: dict[str, float] = {}

    def flush(self, timeout: float | None = 30.0) -> bool:
        """Wait until every queued call is sent or dropped. Return False if `timeout` seconds pass first."""
        with self._changed:
            self._changed.notify_all()
            return self._changed.wait_for(lambda: not self._queue, timeout)

    def _start(self) -> None:
        """Start the thread when a model call begins: it may end in a finalizer or at exit, where none can start."""
        _uvicorn.before_termination(_at_exit)
        with self._changed:
            self._needed_until = time.monotonic() + IDLE_SECONDS
            if not self._running:
                threading.Thread(target=self._run, name="memory-graph-recorder", daemon=True).start()
                self._running = True
            if not self._exit_hooked:
                self._exit_hooked = _hook_worker_exit()
        with suppress(RuntimeError):  # no thread can start at exit
            _sigterm.before_termination(_at_exit)

    def _submit(self, entry: Entry) -> None:
        with self._changed:
            if len(self._queue) < self.max_calls and self._bytes + entry.size <= self.max_bytes:
                self._queue.append(entry)
                self._bytes += entry.size
                return
        self._drop_entry(entry, "the queue is full")

    def _amend(self, label: str, size: int, build: Callable[[], Fields | None], ready: Callable[[], bool]) -> None:
        self._start()
        self._submit(Entry(label, size, build, is_call=False, ready=ready))

    def _drop_entry(self, entry: Entry, cause: str, detail: object = None) -> None:
        if entry.is_call:
            self._drop(entry.label, cause, detail)
        else:
            self._warn(cause, "dropped %s: %s", entry.label, detail or cause)
        entry.done({}, None)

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
            if not self._record_batch():
                self._record(self._queue[0])
                self._remove_first()

    def _remove_first(self) -> None:
        with self._changed:
            self._bytes -= self._queue.popleft().size
            if not self._queue:
                self._batcher.limit = MAX_CALLS
            self._changed.notify_all()

    def _record_batch(self) -> bool:
        """Return False if the entry that is now first must be sent alone, which retries, corrects or drops it."""
        with self._changed:  # by index, because a finalizer in this thread may append
            entries = [self._queue[index] for index in range(min(len(self._queue), self._batcher.limit))]
        calls = self._batcher.take(self.client, entries)
        if len(calls) < 2:
            return False
        try:
            replies = self._batcher.send(self.client, calls)
        except Exception as error:
            log.debug("memory_graph: a batch of %d calls failed: %s", len(calls), error)
            if isinstance(error, MemoryGraphError) and _is_transient(error):
                self._failing = True
                self._pause(error)
            return False
        self._failing = False
        for entry, reply in zip(entries, replies, strict=False):
            self._record(entry, reply)
            self._remove_first()
        return len(replies) == len(calls)

    def _record(self, entry: Entry, reply: RecordedCall | None = None) -> None:
        """Complete the first entry. It is sent unless it has a reply from a batch."""
        try:
            call = entry.fields
            if call is None:
                return
            reply = reply or self._send(entry.label, call)
            entry.done(call, reply)
        except Exception as error:
            self._drop_entry(entry, type(error).__name__, error)
            return
        self.recorded += entry.is_call
        for part in reply["refused"]:
            self._warn("refused", "dropped %s of a call (%s): %s", part["field"], entry.label, part["reason"])
        for warning in reply.get("warnings", []):
            self._warn(warning["reason"], "recorded a call (%s) with a warning: %s", entry.label, warning["message"])

    def _send(self, label: str, call: Fields) -> RecordedCall:
        """Send only the new messages of a call if the server knows the others, and otherwise all."""
        conversation, reply = Conversation.of(call), None
        if conversation is None:
            return self._send_whole(label, call)
        if shortened := self._continuations.shorten(conversation):
            try:
                reply = self._deliver(shortened)
            except FailedPrecondition, InvalidArgument:
                self._continuations.forget(conversation)
        reply = reply or self._send_whole(label, call)
        self._continuations.remember(conversation, reply.get("continuation_token"))
        return reply

    def _send_whole(self, label: str, call: Fields) -> RecordedCall:
        while True:
            try:
                return self._deliver(call)
            except InvalidArgument as error:
                refused = next((name for name in _OPTIONAL if name in call and error.field.startswith(name)), None)
                if refused is None:
                    raise
                del call[refused]
                self._warn(refused, "dropped the %s of a call (%s): %s", refused, label, error)

    def _deliver(self, call: Fields) -> RecordedCall:
        """Retry the first entry until it expires, or the server takes another call but not this one."""
        probe_at = time.monotonic() + PROBE_SECONDS
        give_up = math.inf
        while not self._queue[0].has_expired():
            try:
                reply = self.client.record_call(**call)  # it has its times, so the server recognizes a repeat
                self._failing = False
                return reply
            except MemoryGraphError as error:
                self._failing = _is_transient(error)
                if not self._failing or time.monotonic() > give_up:
                    raise
                self._pause(error)
            if time.monotonic() > probe_at:
                if self._server_takes_another():
                    give_up = time.monotonic() + LAST_RETRY_SECONDS
                probe_at = time.monotonic() + PROBE_SECONDS
        raise TimeoutError("it could not be sent within 24 hours")

    def _server_takes_another(self) -> bool:
        """Send the smallest other call. It stays in the queue, and the server recognizes its repeat."""
        with self._changed:
            _, *later = self._queue.copy()
        others = [entry for entry in later if entry.is_call and not entry.was_answered and not entry.has_expired()]
        if not others:
            return False
        other = min(others, key=lambda entry: entry.size)
        try:
            self.client.record_call(**(other.fields or {}))
        except Exception as error:  # a refusal proves nothing: a node without a leader also refuses invalid calls
            other.was_answered = not (isinstance(error, MemoryGraphError) and _is_transient(error))
            return False
        other.was_answered = True
        return True

    def _pause(self, error: MemoryGraphError) -> None:
        self._warn("retry", "cannot record yet, %d calls are queued: %s", len(self._queue), error)
        time.sleep(min(error.retry_after or 0.1, LOG_INTERVAL_SECONDS))

    def _close(self, began: float) -> None:
        self.flush(max(began + self.exit_timeout - time.monotonic(), 0))
        self.exit_timeout = 0  # multiprocessing and atexit may both call this
        with self._changed:
            lost = [entry for entry in self._queue if entry.is_call]
            tools = len(self._queue) - len(lost)
        if not (self.dropped or lost or tools) or "exit" in self._logged:
            return
        cause = f", {len(lost)} of them unsent to {','.join(self.client._nodes.urls)} at exit" if lost else ""
        if keys := list(dict.fromkeys(entry.session_key for entry in lost if entry.session_key)):
            more = ", ..." if len(keys) > _MAX_LOGGED_SESSIONS else ""
            cause += f" (sessions {', '.join(f'{key!r:.80}' for key in keys[:_MAX_LOGGED_SESSIONS])}{more})"
        if tools:
            cause += f"; the outcomes of {tools} tool calls are not recorded"
        self._warn("exit", "dropped %d calls in all%s", self.dropped + len(lost), cause)


def _is_transient(error: MemoryGraphError) -> bool:
    return isinstance(error, Unavailable | DeadlineExceeded) or error.retry_after is not None


@atexit.register
def _at_exit() -> None:
    for reference in list(unfinished.values()):
        if finish := reference():
            finish()
    began = time.monotonic()  # the recorders send at the same time, so their timeouts do not add up
    for recorder in list(_recorders):
        recorder._close(began)


def _at_celery_exit(**_: object) -> None:
    _at_exit()


def _hook_worker_exit() -> bool:
    """The children of multiprocessing and of Celery's pool skip atexit. Return whether either library is loaded."""
    processes = sys.modules.get("multiprocessing.util")
    if processes:
        processes.Finalize(None, _at_exit, exitpriority=0)
    shutdown = getattr(sys.modules.get("celery.signals"), "worker_process_shutdown", None)
    if shutdown:
        shutdown.connect(_at_celery_exit)
    return bool(processes or shutdown)


def _after_fork() -> None:
    """The parent sends what it had queued, and the child has neither its thread nor a usable lock."""
    unfinished.clear()
    for recorder in list(_recorders):
        recorder._reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
