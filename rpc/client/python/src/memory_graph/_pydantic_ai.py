"""Observes the tools of Pydantic AI. Importing it wraps the tool manager, because hooks belong to single agents."""

import functools
import time
from itertools import takewhile
from typing import Any

from pydantic_ai import exceptions
from pydantic_ai._run_context import get_current_run_context
from pydantic_ai.messages import ERROR_OUTCOMES, ToolReturnPart
from pydantic_ai.tool_manager import ToolManager

from . import _run
from ._scope import Fields
from ._trail import Trail

_MAX_RUNS = 1000
_PAUSES = (exceptions.ApprovalRequired, exceptions.CallDeferred)
_WRAPPERS = (exceptions.ToolRetryError, exceptions.ToolFailedError, exceptions.ToolRetriesExceeded)


@functools.lru_cache(maxsize=_MAX_RUNS)
def _state(_run_id: str | None) -> tuple[Trail, dict[tuple[int, str], Fields]]:
    """Return the trail of a run, and its failed tool runs by their step and id."""
    return Trail(), {}


def _step() -> _run.Step | None:
    """The history also has the failures that no tool of this run raised: invalid arguments and deferred results."""
    context = get_current_run_context()
    if context is None:
        return None
    trail, reported = _state(context.run_id)
    requests = takewhile(lambda message: message.kind == "request", reversed(context.messages))
    results = [part for request in requests for part in request.parts if isinstance(part, ToolReturnPart)]
    failures = [
        # Only an equal report counts as a repeat, and not as a retry.
        reported.get((context.run_step - 1, result.tool_call_id))
        or {"tool_call_id": result.tool_call_id, "name": result.tool_name, "failed": True}
        for result in results
        if result.outcome in ERROR_OUTCOMES
    ]
    return _run.Step(trail, failures)


def _describe(error: BaseException) -> str:
    cause = error.__cause__ or error if isinstance(error, _WRAPPERS) else error
    return f"{type(cause).__name__}: {cause}"


def _install() -> None:
    execute = ToolManager.execute_tool_call

    @functools.wraps(execute)
    async def observed_execute(manager: Any, validated: Any, **options: Any) -> Any:
        trail, reported = _state(manager.ctx.run_id)
        if outer := _run.current():
            trail = outer.trail()
        tool_call_id, start = validated.call.tool_call_id, time.time()
        try:
            result = await execute(manager, validated, **options)
        except _PAUSES:
            raise
        except Exception as error:
            reported[manager.ctx.run_step, tool_call_id] = trail.tool_ran(tool_call_id, start, _describe(error), True)
            raise
        trail.tool_ran(tool_call_id, start, None, failed=False)  # the next call has the result
        return result

    ToolManager.execute_tool_call = observed_execute
    _run.current_step = _step


_install()
