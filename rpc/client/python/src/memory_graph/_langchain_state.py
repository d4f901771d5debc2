"""Reads the state of the current LangChain run without importing LangChain."""

import sys
from types import FrameType
from typing import Any

from ._session_block import Block
from ._steps import Steps
from ._trail import Trail

_CHAT_MODELS = "langchain_core.language_models.chat_models"


class Observed:
    """The base of the callback handler that one run and all its descendants share."""

    def __init__(self, block: Block | None = None) -> None:
        self.block = block  # in which the run began; its threads cannot find that of a generator in their context
        self.trails: dict[object, Trail] = {}
        self.graph_names: dict[str, str] = {}  # by the checkpoint namespace of a running node
        self.steps: dict[object, Steps] = {}  # by the id of a running graph, and of each run inside it
        self.ended = False


def config() -> Any:
    variable = getattr(sys.modules.get("langchain_core.runnables.config"), "var_child_runnable_config", None)
    return (variable.get() or _passed_to_model()) if variable else None


def _passed_to_model() -> Any:
    """Return the config that a node has passed to a chat model in a thread that lacks the node's context."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if frame.f_code.co_name in ("invoke", "stream") and frame.f_globals.get("__name__") == _CHAT_MODELS:
            passed = frame.f_locals.get("config")
            if passed and "__pregel_task_id" in (passed.get("configurable") or ()):
                return passed
        frame = frame.f_back
    return None


def observed(of: Any) -> Observed | None:
    handlers = getattr(of.get("callbacks"), "handlers", ()) if of else ()
    return next((handler for handler in handlers if isinstance(handler, Observed)), None)
