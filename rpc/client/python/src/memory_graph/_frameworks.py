"""Begins to observe the frameworks that the application has imported, once it has wrapped a client."""

import importlib
import sys

from . import _streams
from ._recorder import log

# A module that the application's import of a framework loads, and the module that observes that framework.
_waiting = {
    "langchain_core.runnables.config": "._langchain",
    "agents.run_context": "._agents",
    "agents.run": "._agents_realtime",
    "pydantic_ai.agent": "._pydantic_ai",
}
_wrapped = False


def observe(*, wrapping: bool = False) -> None:
    global _wrapped
    _wrapped |= wrapping
    if _wrapped:
        _streams.observe()
    for framework in list(_waiting) if _wrapped else ():
        if framework in sys.modules and (observer := _waiting.pop(framework, None)):
            try:
                importlib.import_module(observer, __package__)
            except Exception as error:
                name = framework.partition(".")[0]
                log.warning("memory_graph: this version of %s is not supported; use session(): %s", name, error)
