"""The run of LangGraph or of the Agents SDK that the running code is part of.

_langchain.py and _agents.py observe the frameworks. This module imports neither them nor a framework.
"""

from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from . import _blocks, _langchain_state, _scope
from ._langchain_state import Observed
from ._scope import Fields
from ._steps import Steps
from ._trail import Trail

_MAX_SESSIONS = 1000  # of one run and those inside it


@dataclass
class Run:
    """`fields` has the session of the run, if it has one. Nested runs share `trails`."""

    fields: Fields
    trails: dict[object, Trail]
    agent: str | None = None
    # The tools that are hand-offs, with their agents. None if the framework does not say which they are.
    handoffs: dict[str, str] | None = None
    # The LangChain config that was current when the run began.
    config: Any = None
    ended: bool = False
    # The model calls of the outermost graph or run of agents.
    steps: Steps | None = None

    def trail(self) -> Trail:
        """Return the trail of the session that a call would now go to, so that sessions share no documents."""
        fields = _scope.merge(self.fields, _blocks.current_fields())
        identity = fields.get("session_key") or frozenset(fields.get("session_metadata", {}).items())
        if identity not in self.trails and len(self.trails) >= _MAX_SESSIONS:
            self.trails.pop(list(self.trails)[0], None)
        return self.trails.setdefault(identity, Trail())


agents_run: ContextVar[Run | None] = ContextVar("memory_graph_agents_run", default=None)


@dataclass
class Step:
    """A step of Pydantic AI. Unlike a Run, it gives no session to calls and no source to memories."""

    trail: Trail
    failures: list[Fields]  # the failed tool runs whose results the step sends to the model


current_step: Callable[[], Step | None] = lambda: None  # noqa: E731  # _pydantic_ai.py replaces it


def _thread_id(config: Any) -> str | None:
    thread = ((config or {}).get("configurable") or {}).get("thread_id")
    return None if thread is None else str(thread) or None


def _thread_fields(config: Any) -> Fields:
    values = config.get("configurable") or {}
    of_saver = getattr(values.get("__pregel_checkpointer"), "_session_metadata", {})
    return _scope.fields(_thread_id(config), _scope.thread_metadata(config, of_saver, _blocks.current_fields()))


def _agent_name(config: Any, observed: Observed) -> str | None:
    """Return the name of the agent or of the innermost named graph, or else that of the outermost node."""
    metadata = config.get("metadata") or {}
    nodes = str(metadata.get("langgraph_checkpoint_ns") or "").split("|")
    graphs = (observed.graph_names.get("|".join(nodes[:end])) for end in range(len(nodes), 0, -1))
    return metadata.get("lc_agent_name") or next(filter(None, graphs), None) or nodes[0].partition(":")[0] or None


def current() -> Run | None:
    """Return the innermost run. A task or thread that outlives its run has none: it may serve other users by now."""
    outer, config = agents_run.get(), _langchain_state.config()
    if not config or outer and config is outer.config:
        return None if outer is None or outer.ended else outer
    observed = _langchain_state.observed(config) or Observed()
    if observed.ended:
        return None
    run = Run({}, observed.trails, _agent_name(config, observed), config=config)
    run.steps = observed.steps.get(getattr(config.get("callbacks"), "parent_run_id", None))
    thread = _thread_id(config)
    if outer and not outer.ended:
        run.trails, run.steps = outer.trails, outer.steps
        if thread in (None, _thread_id(outer.config)):  # a chain or graph that a tool of the agent runs
            run.fields, run.agent = outer.fields, (config.get("metadata") or {}).get("lc_agent_name") or outer.agent
            if "session_key" not in outer.fields:
                run.fields = _thread_fields(config) or outer.fields
            return run
    run.fields = _thread_fields(config)
    return run


def _current_fields() -> Fields:
    run = current()
    return run.fields if run else {}


_blocks.run_fields = _current_fields


def call_fields(defaults: Fields, run: Run | None) -> Fields:
    """Return the fields of a call that begins now. What `wrap` and `session` state overrides what the run implies."""
    of_block = _blocks.current_fields()
    stated = _scope.merge(defaults, of_block)
    if run is None:
        return stated
    key = run.fields.get("session_key")
    if run.fields and stated.get("session_key", key) == key:
        stated = _scope.merge(_scope.merge(defaults, run.fields), of_block)
    implied = {"agent": run.agent, "handoffs": dict(run.handoffs or {}), "documents": run.trail().documents()}
    return {name: value for name, value in implied.items() if value} | _scope.keep_private(stated, run.fields)
