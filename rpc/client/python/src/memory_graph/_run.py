"""The run of LangGraph or of the Agents SDK that the running code is part of, and what has happened in it so far.

_langchain.py and _agents.py observe the frameworks. This module imports neither them nor a framework.
"""

import asyncio
import json
import threading
import time
from collections import OrderedDict
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from . import _blocks, _langchain_state, _scope
from ._langchain_state import Observed
from ._scope import Fields

if TYPE_CHECKING:
    from ._recorder import Entry, Recorder

SOURCE_WAIT_SECONDS = 5.0
_POLL_SECONDS = 0.01
_MAX_DOCUMENTS, _MAX_DOCUMENT_CHARS = 1000, 2 << 20
_MAX_TOOL_CALLS = 10_000
_MAX_SESSIONS = 1000  # of one run and those inside it
_MAX_TEXT_CHARS = 1 << 20


@dataclass
class Receipt:
    """A call in the queue of a recorder. Once it is `done`, `node_ids` has its prompt and response, if it is stored."""

    recorder: "Recorder"
    done: threading.Event = field(default_factory=threading.Event)
    node_ids: list[str] = field(default_factory=list)

    def hurry(self) -> float:
        """Wake the recorder, and return the seconds for which its reply is worth waiting."""
        self.recorder.flush(0)
        return 0 if self.recorder._failing else SOURCE_WAIT_SECONDS


class Trail:
    """What one run has retrieved and recorded for one session."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._documents: OrderedDict[int, Fields] = OrderedDict()
        self._chars = 0
        self.last: Receipt | None = None
        # For each id in a recorded output, the fields that name its call. Only recorders' threads use it.
        self._calls: OrderedDict[str, Fields] = OrderedDict()

    def retrieved(self, result: Any) -> None:
        """Keep a result of a retriever or a tool if it consists of documents. The oldest ones make way."""
        documents = _documents_in(result)
        with self._lock:
            for document in documents:
                key = hash((document.get("id"), document.get("source"), document["text"]))
                self._chars += 0 if key in self._documents else len(document["text"])
                self._documents[key] = document
            while len(self._documents) > _MAX_DOCUMENTS or self._chars > _MAX_DOCUMENT_CHARS:
                self._chars -= len(self._documents.popitem(last=False)[1]["text"])

    def documents(self) -> list[Fields]:
        with self._lock:
            return list(self._documents.values())

    def follow(self, entry: "Entry", recorder: "Recorder") -> "Entry":
        """Make a call the latest, and return its entry with a callback that notes what became of it."""
        self.last = Receipt(recorder)
        return replace(entry, done=partial(self._recorded, self.last))

    def _recorded(self, receipt: Receipt, call: Fields, reply: Mapping[str, Any] | None) -> None:
        if reply is not None:
            receipt.node_ids = [node for node in (reply["response_id"], reply["prompt_id"]) if node]
            output = call.get("output")
            if isinstance(output, dict) and (call_id := output.get("id") or output.get("responseId")):
                self._calls |= dict.fromkeys(_ids_in(output), {"call_id": call_id, "session_id": reply["session_id"]})
            while len(self._calls) > _MAX_TOOL_CALLS:
                self._calls.popitem(last=False)
        receipt.done.set()

    def tool_ran(self, tool_call_id: str, start: float | None, text: str, failed: bool) -> None:
        """Report a tool's run, which ends now, as a second report of the call that asked for it."""
        if self.last is None:
            return
        text = text[:_MAX_TEXT_CHARS].encode(errors="replace").decode()
        execution = {"tool_call_id": tool_call_id, "failed": failed, "error" if failed else "result": text}
        times = {"start_time": start, "end_time": max(time.time(), start)} if start else {}
        execution |= {name: datetime.fromtimestamp(value, UTC) for name, value in times.items()}

        def build() -> Fields | None:
            call = self._calls.pop(tool_call_id, None)
            return call and call | {"tool_executions": [execution]}

        self.last.recorder._amend(f"the run of tool call {tool_call_id}", len(text), build)

    def sources(self) -> list[str]:
        """Return the nodes of the latest call. It waits briefly if that call is still in the queue."""
        receipt = self.last
        if receipt is None:
            return []
        receipt.done.wait(receipt.hurry())
        return receipt.node_ids

    async def asources(self) -> list[str]:
        receipt = self.last
        if receipt is None:
            return []
        deadline = time.monotonic() + receipt.hurry()
        while not receipt.done.is_set() and time.monotonic() < deadline:
            await asyncio.sleep(_POLL_SECONDS)
        return receipt.node_ids


def _ids_in(value: Any) -> list[str]:
    if isinstance(value, list):
        return [found for item in value for found in _ids_in(item)]
    if not isinstance(value, dict):
        return []
    own = [value[name] for name in ("id", "call_id") if isinstance(value.get(name), str)]
    return own + _ids_in([member for member in value.values() if isinstance(member, dict | list)])


def _documents_in(result: Any) -> list[Fields]:
    if isinstance(result, str) and result.startswith(("[", "{")) and len(result) <= _MAX_DOCUMENT_CHARS:
        try:
            result = json.loads(result)
        except ValueError:
            return []
    if isinstance(result, Mapping):
        result = result.get("documents") or result.get("results") or result
    documents = []
    for item in result if isinstance(result, list | tuple) else [result]:
        if (document := _scope.as_document(item)) is None:
            return []
        if document["text"]:
            documents.append(document)
    return documents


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

    def trail(self) -> Trail:
        """Return the trail of the session that a call would now go to, so that sessions share no documents."""
        block = _blocks.current()
        fields = _scope.merge(self.fields, block.fields if block else None)
        identity = fields.get("session_key") or frozenset(fields.get("session_metadata", {}).items())
        if identity not in self.trails and len(self.trails) >= _MAX_SESSIONS:
            self.trails.pop(list(self.trails)[0], None)
        return self.trails.setdefault(identity, Trail())


agents_run: ContextVar[Run | None] = ContextVar("memory_graph_agents_run", default=None)


def _thread_id(config: Any) -> str | None:
    thread = ((config or {}).get("configurable") or {}).get("thread_id")
    return None if thread is None else str(thread) or None


def _thread_fields(config: Any) -> Fields:
    values = config.get("configurable") or {}
    of_saver = getattr(values.get("__pregel_checkpointer"), "_session_metadata", {})
    metadata = {"user_id": values.get("user_id"), **of_saver, **_scope.stored_metadata(values.get("session_metadata"))}
    return _scope.fields(_thread_id(config), metadata)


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
    thread = _thread_id(config)
    if outer and not outer.ended:
        run.trails = outer.trails
        if thread in (None, _thread_id(outer.config)):  # a chain or graph that a tool of the agent runs
            run.fields, run.agent = outer.fields, (config.get("metadata") or {}).get("lc_agent_name") or outer.agent
            if "session_key" not in outer.fields:
                run.fields = _thread_fields(config) or outer.fields
            return run
    run.fields = _thread_fields(config)
    return run


def call_fields(defaults: Fields, run: Run | None) -> Fields:
    """Return the fields of a call that begins now. What `wrap` and `session` state overrides what the run implies."""
    block = _blocks.current()
    stated = _scope.merge(defaults, block.fields if block else None)
    if run is None:
        return stated
    key = run.fields.get("session_key")
    if run.fields and stated.get("session_key", key) == key:
        stated = _scope.merge(_scope.merge(defaults, run.fields), block.fields if block else None)
    implied = {"agent": run.agent, "handoffs": dict(run.handoffs or {}), "documents": run.trail().documents()}
    return {name: value for name, value in implied.items() if value} | stated
