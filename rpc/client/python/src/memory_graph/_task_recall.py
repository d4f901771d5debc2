"""Lets the task of an experiment recall its own turns, which the server hides from every other recall."""

import functools
import logging
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace

from . import _blocks
from ._errors import InvalidArgument
from ._retry import Request

_FIELD = "experiment_trace_ids"
_MAX_STATED_TRACES = 15  # the server takes 16, with the task's own


def with_task_traces(request: Request) -> Request | None:
    """Return a recall with the traces of the running task. Return None for other requests, or if it names traces."""
    if request.path != "/v1/recall":
        return None
    is_get = request.method == "GET"
    fields = request.params if is_get else request.body
    block = _blocks.current()
    if block is None or not block.task_traces:
        return None
    if not isinstance(fields, Mapping) or _FIELD in fields:
        return None
    own, *stated = dict.fromkeys(block.task_traces)
    fields = {**fields, _FIELD: [own, *stated[-_MAX_STATED_TRACES:]]}
    return replace(request, params=fields) if is_get else replace(request, body=fields)


@contextmanager
def unless_traces_refused() -> Iterator[None]:
    """Suppress the refusal of a server that does not know the field."""
    try:
        yield
    except InvalidArgument as error:
        if error.field != _FIELD:
            raise
        _warn_once()


@functools.cache
def _warn_once() -> None:
    message = "memory_graph: the server refused %s; with release 0.5.0, recall in a task needs include_experiments"
    logging.getLogger("memory_graph").warning(message, _FIELD)
