"""Reads the state of the current LangChain run without importing LangChain."""

import sys
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._blocks import Block
    from ._run import Trail


class Observed:
    """The base of the callback handler that one run and all its descendants share."""

    def __init__(self, block: "Block | None" = None) -> None:
        self.block = block  # in which the run began; its threads cannot find that of a generator in their context
        self.trails: dict[object, Trail] = {}
        self.graph_names: dict[str, str] = {}  # by the checkpoint namespace of a running node
        self.ended = False


def config() -> Any:
    variable = getattr(sys.modules.get("langchain_core.runnables.config"), "var_child_runnable_config", None)
    return variable.get() if variable else None


def observed(of: Any) -> Observed | None:
    handlers = getattr(of.get("callbacks"), "handlers", ()) if of else ()
    return next((handler for handler in handlers if isinstance(handler, Observed)), None)
