"""Warns of model calls that bypass the place where a client is recorded."""

import functools
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from ._capture import Target

# The target of the recorded connection that is being opened. The SDKs open the others with the same functions.
opening: ContextVar[Target | None] = ContextVar("memory_graph_opening", default=None)


def warn_on_use(owner: type, name: str, what: str, target_of: Callable[[Any], Target]) -> None:
    """Make a method or a property warn, if the SDK has it. This changes the class, so that copies of a client warn."""
    member = getattr(owner, name, None)
    inner = member.fget if isinstance(member, property) else member
    if not callable(inner) or hasattr(inner, "_memory_graph_warns"):
        return

    @functools.wraps(inner)
    def warning(self: Any, *args: Any, **kwargs: Any) -> Any:
        with suppress(AttributeError):  # a client that is not wrapped has no target
            if opening.get() is None:
                target_of(self).warn_unrecorded(what)
        return inner(self, *args, **kwargs)

    vars(warning)["_memory_graph_warns"] = True
    setattr(owner, name, member.getter(warning) if isinstance(member, property) else warning)
