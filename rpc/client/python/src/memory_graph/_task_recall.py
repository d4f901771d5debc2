"""Lets the task of an experiment recall its own turns, which the server hides from every other recall."""

from collections.abc import Mapping
from dataclasses import replace

from . import _blocks
from ._retry import Request

_FIELD = "experiment_trace_ids"
_MAX_STATED_TRACES = 15  # the server takes 16, with the task's own


def with_task_traces(request: Request) -> Request:
    """Return a recall with the traces of the running task. Other requests, and one that names traces, stay."""
    if request.path != "/v1/recall":
        return request
    is_get = request.method == "GET"
    fields = request.params if is_get else request.body
    block = _blocks.current()
    if block is None or not block.task_traces:
        return request
    if not isinstance(fields, Mapping) or _FIELD in fields:
        return request
    own, *stated = dict.fromkeys(block.task_traces)
    fields = {**fields, _FIELD: [own, *stated[-_MAX_STATED_TRACES:]]}
    return replace(request, params=fields) if is_get else replace(request, body=fields)
