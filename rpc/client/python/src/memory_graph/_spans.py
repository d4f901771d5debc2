"""Gives the GenAI spans that begin in a session block its key and user, so that both reports of a call agree.

It wraps `Span.start` of OpenTelemetry's SDK. A span processor would miss providers that are not global or come later.
"""

import functools
import sys
from collections.abc import Callable
from typing import Any

from . import _scope
from ._session_block import Block

_OPERATION = "gen_ai.operation.name"


def observe(current: Callable[[], Block | None]) -> None:
    """Begin once the application has imported the SDK."""
    if owner := getattr(sys.modules.get("opentelemetry.sdk.trace"), "Span", None):
        _observe(owner, current)


@functools.cache
def _observe(owner: Any, current: Callable[[], Block | None]) -> None:
    inner = owner.start

    @functools.wraps(inner)
    def start(span: Any, *args: Any, **kwargs: Any) -> Any:
        if _OPERATION in span.attributes and (block := current()):
            _label(span, block.fields)
        return inner(span, *args, **kwargs)

    owner.start = start


def _label(span: Any, fields: _scope.Fields) -> None:
    if key := fields.get("session_key"):
        span.set_attribute("gen_ai.conversation.id", key)  # a framework may have invented one for this run
    user = _scope.user(fields)
    if user and not span.attributes.get("user.id"):
        span.set_attribute("user.id", user)
    if _scope.is_private(fields):
        span.set_attribute("metadata.memory", "off")
    if _scope.is_applications(fields):
        span.set_attribute(f"metadata.{_scope.ROLE_KEY}", _scope.APPLICATION_ROLE)
