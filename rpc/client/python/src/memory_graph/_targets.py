"""Decides which `wrap` of a client applies to a call. The client is one object, but each request may have wrapped it.

A call uses the wrap in its own context. Without one it uses the latest, as long as the wraps have come in sequence.
Where several could be meant, it gets only the fields on which they agree.
"""

import asyncio
import threading
import weakref
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from . import _scope
from ._capture import Target

_MAX_CLIENTS = 64  # that one context remembers
_Caller = weakref.ref[asyncio.Task[Any] | threading.Thread]


@dataclass
class _Wrap:
    target: Target
    owner: _Caller
    last_caller: _Caller | None = None
    used_in_context: bool = False
    # What it shares with the wraps that have replaced it in its context or in a copy. None until there is one.
    shared: Target | None = None


@dataclass
class _Binding:
    """Only contexts hold it, so it is freed with the last one that has its wrap."""

    wrap: _Wrap


_bindings: ContextVar[dict["Targets", _Binding]] = ContextVar("memory_graph_wraps")
_last_used: ContextVar[_Wrap | None] = ContextVar("memory_graph_last_wrap", default=None)


class Targets:
    """The wraps of one client."""

    def __init__(self, target: Target) -> None:
        self._lock = threading.RLock()
        self._of_main: _Wrap | None = None  # threads inherit no context, so their wraps replace this one
        self._shared: Target | None = None  # None until two wraps overlap; from then on, what all of them share
        self._bind(target)

    def add(self, target: Target) -> None:
        with self._lock:
            replaced = self._in_context() or self._of_main
            if replaced:
                replaced.shared = _intersect(replaced.shared or replaced.target, target)
            if self._shared or not self._is_in_sequence(replaced):
                self._shared = _intersect(self._shared or self._latest.target, target)
            self._bind(target)

    def current(self) -> Target:
        """Return the target of a call that begins now."""
        with self._lock:
            own = self._in_context()
            if own is None:
                return self._shared or self._use(self._latest)
            if own.shared is None:
                own.used_in_context = True
                return self._use(own)
            if self._shared is None and self._latest_succeeds(own):
                return self._use(self._latest)
            is_concurrent = own.owner == _caller() and self._latest_is_running()
            return own.target if is_concurrent else own.shared

    def _bind(self, target: Target) -> None:
        self._latest = _Wrap(target, _caller())
        if _is_main(self._latest.owner):
            self._of_main = self._latest
        binding = _Binding(self._latest)
        self._latest_binding = weakref.ref(binding)
        others = [item for item in _bindings.get({}).items() if item[0] is not self]
        _bindings.set(dict([*others, (self, binding)][-_MAX_CLIENTS:]))

    def _in_context(self) -> _Wrap | None:
        binding = _bindings.get({}).get(self)
        return binding.wrap if binding else None

    def _use(self, wrap: _Wrap) -> Target:
        wrap.last_caller = _caller()
        _last_used.set(wrap)
        return wrap.target

    def _is_in_sequence(self, replaced: _Wrap | None) -> bool:
        """Report whether the running code continues that of the latest wrap, or its calls are over."""
        if replaced is self._latest or _last_used.get() is self._latest:
            return True
        caller = self._latest.last_caller
        if caller is None or self._latest_is_running():
            return False
        return _is_main(caller) or not _is_running(caller)

    def _latest_is_running(self) -> bool:
        return self._latest_binding() is not None and _is_running(self._latest.owner)

    def _latest_succeeds(self, own: _Wrap) -> bool:
        """Report whether the latest wrap is also meant for a context that has an earlier one."""
        latest = self._latest
        is_anonymous = not _scope.users(own.target.fields) and "session_key" not in own.target.fields
        if latest.owner == own.owner:  # the caller is a worker for all its wraps, or a task started for the earlier one
            is_worker = own.last_caller is not None and latest.last_caller in (None, latest.owner, _caller())
            return is_anonymous or is_worker
        if self._latest_is_running():
            return is_anonymous and not _scope.users(latest.target.fields)
        return is_anonymous or not latest.used_in_context


def _caller() -> _Caller:
    task = asyncio.current_task() if asyncio._get_running_loop() else None
    return weakref.ref(task or threading.current_thread())


def _is_main(reference: _Caller) -> bool:
    return reference() is threading.main_thread()


def _is_running(reference: _Caller) -> bool:
    caller = reference()
    if isinstance(caller, threading.Thread):
        return caller in threading.enumerate()  # is_alive fails for threads that Python did not start
    return caller is not None and not caller.done()


def _intersect(earlier: Target, later: Target) -> Target:
    fields = _equal_items(earlier.fields, later.fields)
    if metadata := _equal_items(earlier.fields.get("session_metadata", {}), later.fields.get("session_metadata", {})):
        fields["session_metadata"] = metadata
    if _scope.users(earlier.fields) != _scope.users(later.fields):
        fields.pop("session_key", None)  # that session belongs to one of them
    is_elsewhere = earlier.recorder.client._identity() != later.recorder.client._identity()
    is_same_recall = earlier.memory_options == later.memory_options
    return Target(
        later.recorder,
        _scope.keep_private(fields, earlier.fields, later.fields),
        unknown_fields=earlier.unknown_fields or earlier.fields != later.fields,
        unknown_tenant=earlier.unknown_tenant or is_elsewhere,
        memory_timeout=(earlier.memory_timeout and later.memory_timeout) if is_same_recall else None,
        memory_options=later.memory_options,
    )


def _equal_items(first: _scope.Fields, second: _scope.Fields) -> _scope.Fields:
    return {name: value for name, value in first.items() if second.get(name) == value}
