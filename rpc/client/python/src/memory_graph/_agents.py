"""Observes the runs of the OpenAI Agents SDK. Importing it wraps the runner, because the SDK has no global hooks.

Its tracing cannot serve: applications switch that off, or replace its processors.
"""

import functools
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any

import agents
from agents.lifecycle import RunHooksBase
from agents.run import AgentRunner
from agents.util import _error_tracing

from . import _blocks, _langchain_state, _run, _scope
from ._recorder import log
from ._session_block import Lease
from ._steps import Steps
from ._unrecorded import warn_on_use

_MAX_SESSION_WRAPPERS = 8
_OBSERVED = frozenset({"on_agent_start", "on_llm_start", "on_tool_start", "on_tool_end"})


class _Observer:
    """Has a method for each name in _OBSERVED."""

    def __init__(self, run: _run.Run) -> None:
        self._run = run
        self._tools: dict[int, tuple[str, float]] = {}  # by the identity of the tool's span

    def on_agent_start(self, _context: Any, agent: Any, *_: Any) -> None:
        self._run.agent = agent.name

    def on_llm_start(self, _context: Any, agent: Any, *_: Any) -> None:
        self._run.agent, self._run.handoffs = agent.name, dict(map(handoff, agent.handoffs))

    def on_tool_start(self, context: Any, *_: Any) -> None:
        if tool_call_id := getattr(context, "tool_call_id", None):
            self._tools[id(agents.get_current_span())] = (tool_call_id, time.time())

    def on_tool_end(self, _context: Any, _agent: Any, tool: Any, result: Any) -> None:
        self._run.trail().retrieved(result)
        if begun := self._tools.pop(id(agents.get_current_span()), None):
            timeout = getattr(tool, "timeout_seconds", None)  # the SDK marks no span when a tool times out
            self._run.trail().tool_ran(*begun, str(result), failed=bool(timeout and time.time() - begun[1] >= timeout))

    def span_failed(self, span: Any, error: Any) -> None:
        if tool := self._tools.pop(id(span), None):
            detail = (error.get("data") or {}).get("error")
            self._run.trail().tool_ran(*tool, ": ".join(filter(None, (error["message"], detail))), failed=True)


_observer: ContextVar[_Observer | None] = ContextVar("memory_graph_agents_observer", default=None)


def handoff(target: Any) -> tuple[str, str]:
    if isinstance(target, agents.Handoff):
        return target.tool_name, target.agent_name
    return _default_tool_name(target.name), target.name


@functools.lru_cache(maxsize=1024)
def _default_tool_name(agent: str) -> str:
    """It is cached because the SDK logs a warning each time for some names."""
    return str(agents.Handoff.default_tool_name(agents.Agent(agent)))


@contextmanager
def never_raising() -> Iterator[None]:
    try:
        yield
    except Exception:
        log.warning("memory_graph: a step of an agent's run is not recorded", exc_info=True)


class _Hooks(agents.RunHooks):  # type: ignore[misc]
    """Passes every hook on to the application's hooks, and some to the observer first."""

    def __init__(self, observer: _Observer, inner: Any) -> None:
        for name in filter(lambda name: name.startswith("on_"), dir(agents.RunHooks)):
            hook = getattr(inner, name)
            setattr(self, name, functools.partial(_both, getattr(observer, name), hook) if name in _OBSERVED else hook)


async def _both(observe: Any, hook: Any, *args: Any, **kwargs: Any) -> None:
    with never_raising():
        observe(*args, *kwargs.values())
    await hook(*args, **kwargs)


def _session_fields(session: Any) -> _scope.Fields:
    """Return the key and the metadata of a session, which may wrap another one to compact or encrypt it."""
    inner = session
    for _ in range(_MAX_SESSION_WRAPPERS):
        if isinstance(metadata := getattr(inner, "_session_metadata", None), dict):
            return _scope.fields(inner.session_id, metadata)
        inner = getattr(inner, "underlying_session", None)
    with suppress(Exception):  # OpenAIConversationsSession has no id before its first use
        return _scope.fields(session.session_id or None, None)
    return {}


def user_fields(context: Any) -> _scope.Fields:
    """Return the `user_id` of the application's context as metadata."""
    if isinstance(context, agents.RunContextWrapper):
        context = context.context
    user = context.get("user_id") if isinstance(context, Mapping) else getattr(context, "user_id", None)
    return _scope.fields(None, {"user_id": None if callable(user) else user})


@contextmanager
def _observing(options: dict[str, Any]) -> Iterator[_run.Run]:
    """Make a new run current, and add its hooks to the runner's options."""
    run = _run.Run({}, {}, handoffs={}, config=_langchain_state.config())
    observer = _Observer(run)
    with never_raising():
        if outer := _run.current():
            run.fields, run.trails, run.steps = outer.fields, outer.trails, outer.steps
        if options.get("session") is not None:
            run.fields = _session_fields(options["session"])
        if isinstance(hooks := options.get("hooks") or agents.RunHooks(), RunHooksBase):  # else the SDK raises
            options["hooks"] = _Hooks(observer, hooks)
        if options.get("session") is not None or "session_key" not in run.fields:  # not in another run's session
            user = user_fields(options.get("context"))
            run.fields = _scope.merge(user, run.fields) if "session_key" in run.fields else user or run.fields
        if outer:
            run.fields = _scope.keep_private(run.fields, outer.fields)
    tokens = _run.agents_run.set(run), _observer.set(observer)
    try:
        with _blocks.pinned():
            yield run
    finally:
        with suppress(ValueError):  # the garbage collector closes an abandoned run in any context
            _run.agents_run.reset(tokens[0])
            _observer.reset(tokens[1])


def _follow_steps(run: _run.Run, args: tuple[Any, ...], options: dict[str, Any]) -> Callable[[Any], None]:
    """Give an outermost run its steps. Return the function that ends the run with its result, which may be None."""
    own = None
    with never_raising():
        if run.steps is None:
            given = args[2] if len(args) > 2 else options.get("input")  # it follows the runner and the agent
            own = Steps(given)
            run.steps = own

    def end(result: Any) -> None:
        run.ended = True
        with never_raising():
            if own:
                own.end(getattr(result, "final_output", None))

    return end


def _install() -> None:
    run, run_streamed, attach_error = AgentRunner.run, AgentRunner.run_streamed, _error_tracing.attach_error_to_span

    @functools.wraps(run)
    async def observed_run(*args: Any, **options: Any) -> Any:
        with _observing(options) as current:
            end = _follow_steps(current, args, options)
            result = None
            try:
                result = await run(*args, **options)
                return result
            finally:
                end(result)
                del args, options, end  # the SDK keeps inputs out of the tracebacks of some errors

    @functools.wraps(run_streamed)
    def observed_run_streamed(*args: Any, **options: Any) -> Any:
        lease = Lease(_blocks.current())
        with _blocks.resumed(lease), _observing(options) as current:
            end = _follow_steps(current, args, options)
            result = run_streamed(*args, **options)
        with never_raising():
            result.run_loop_task.add_done_callback(lambda _: end(result))
            result.run_loop_task.add_done_callback(lambda _: lease.close())
        return result

    @functools.wraps(attach_error)
    def observed_attach_error(span: Any, error: Any) -> None:
        if observer := _observer.get():
            with never_raising():
                observer.span_failed(span, error)
        attach_error(span, error)

    AgentRunner.run, AgentRunner.run_streamed = observed_run, observed_run_streamed
    _error_tracing.attach_error_to_span = observed_attach_error
    if model := getattr(agents, "OpenAIResponsesWSModel", None):  # it opens its WebSocket without the client
        warn_on_use(model, "_prepare_websocket_url", "WebSocket calls", lambda self: self._client._client._target)


_install()
