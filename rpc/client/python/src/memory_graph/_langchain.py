"""Observes the runs of LangChain and LangGraph: their graphs, retrievers and tools. Importing it installs the hook."""

import time
from collections.abc import Sequence
from itertools import takewhile
from typing import Any
from uuid import UUID

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import ToolMessage
from langchain_core.tracers.context import register_configure_hook

from . import _blocks, _run
from ._langchain_state import Observed
from ._steps import Steps

_UNNAMED_GRAPH = "LangGraph"
_NODE_TAG = "graph:step:"


def _is_control_flow(error: BaseException) -> bool:
    """An interrupt, or a command to the parent graph, is raised but is no failure."""
    return any(kind.__name__ == "GraphBubbleUp" for kind in type(error).__mro__)


class _Handler(Observed, BaseCallbackHandler):
    run_inline = True
    ignore_llm = True

    def __init__(self) -> None:
        super().__init__(_blocks.of_generator())
        # The name of each running chain and tool and, of a node, its checkpoint namespace.
        self._running: dict[UUID | None, tuple[str, str]] = {}
        self._tools: dict[UUID, tuple[str, float]] = {}
        # The input of each running chain outside a graph. Only its first node shows that a chain is a graph.
        self._inputs: dict[UUID | None, Any] = {}

    def __deepcopy__(self, _: object) -> _Handler:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        """A config that is pickled holds no documents or locks."""
        return BaseCallbackHandler, ()

    def on_chain_start(self, serialized: Any, inputs: Any, *, run_id: UUID, **details: Any) -> None:
        namespace, parent = "", details.get("parent_run_id")
        if any(str(tag).startswith(_NODE_TAG) for tag in details.get("tags") or ()):
            self.ended = False  # a task that outlived the run may start a graph, which names its own thread
            if parent in self._inputs and parent not in self.steps:
                self.steps.setdefault(parent, Steps(self._inputs[parent]))  # its nodes may start in several threads
            graph, _ = self._running.get(parent, (_UNNAMED_GRAPH, ""))
            if graph != _UNNAMED_GRAPH:
                namespace = (details.get("metadata") or {}).get("langgraph_checkpoint_ns", "")
                self.graph_names[namespace] = graph
        self._running[run_id] = (details.get("name") or "", namespace)
        if not self._inherit_steps(run_id, parent):
            self._inputs[run_id] = inputs

    def _inherit_steps(self, run_id: UUID, parent: UUID | None) -> bool:
        if steps := self.steps.get(parent):
            self.steps[run_id] = steps
        return steps is not None

    def on_chain_end(self, outputs: Any, *, run_id: UUID, **_: Any) -> None:
        self._end(run_id, outputs)

    def _end(self, run_id: UUID, outputs: Any = None) -> None:
        steps = self.steps.pop(run_id, None)
        if steps and run_id in self._inputs:
            steps.end(outputs)
        self._inputs.pop(run_id, None)
        self.graph_names.pop(self._running.pop(run_id, ("", ""))[1], None)
        if not self._running:
            self.ended, self.block, self.trails = True, None, {}

    def on_chain_error(self, error: BaseException, *, run_id: UUID, **_: Any) -> None:
        self._end(run_id)

    def on_retriever_start(self, serialized: Any, query: str, *, run_id: UUID, **details: Any) -> None:
        self._inherit_steps(run_id, details.get("parent_run_id"))

    def on_retriever_error(self, error: BaseException, *, run_id: UUID, **_: Any) -> None:
        self.steps.pop(run_id, None)

    def on_retriever_end(self, documents: Sequence[Any], *, run_id: UUID, **_: Any) -> None:
        self.steps.pop(run_id, None)
        if run := _run.current():
            run.trail().retrieved(documents)

    def on_tool_start(self, serialized: Any, input_str: str, *, run_id: UUID, **details: Any) -> None:
        self._running[run_id] = ("", "")
        self._inherit_steps(run_id, details.get("parent_run_id"))
        if tool_call_id := details.get("tool_call_id"):
            self._tools[run_id] = (tool_call_id, time.time())

    def on_tool_end(self, output: Any, *, run_id: UUID, **_: Any) -> None:
        tool, run = self._tools.pop(run_id, None), _run.current()
        self._end(run_id)
        if run is None:
            return
        if not isinstance(output, ToolMessage):
            run.trail().retrieved(output)
            return
        run.trail().retrieved(output.artifact or output.content)
        if tool:
            run.trail().tool_ran(*tool, output.text, failed=output.status == "error")

    def on_tool_error(self, error: BaseException, *, run_id: UUID, **_: Any) -> None:
        tool, run = self._tools.pop(run_id, None), _run.current()
        self._end(run_id)
        if tool and run and not _is_control_flow(error):
            run.trail().tool_ran(*tool, f"{type(error).__name__}: {error}", failed=True)

    def on_chat_model_start(self, serialized: Any, messages: Sequence[Sequence[Any]], **_: Any) -> None:
        """Report the failures that no tool raised, such as an unknown tool. OpenAI's messages have no error mark."""
        run = _run.current()
        for conversation in messages:
            for message in takewhile(lambda message: isinstance(message, ToolMessage), reversed(conversation)):
                if run and message.status == "error":
                    run.trail().tool_ran(message.tool_call_id, None, message.text, failed=True)


class _NewHandler:
    """Stands in for the hook's context variable. LangChain adds the handler only to a run that inherits none."""

    def get(self) -> _Handler:
        return _Handler()


register_configure_hook(_NewHandler(), inheritable=True, handle_class=_Handler)  # type: ignore[arg-type]
