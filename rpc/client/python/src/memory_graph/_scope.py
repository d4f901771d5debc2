"""The session, and other fields of RecordCall, that apply to the model calls of the current thread or task."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

Fields = dict[str, Any]

current: ContextVar[Fields | None] = ContextVar("memory_graph_session", default=None)


def fields(key: object, metadata: Mapping[str, object] | None, **others: object) -> Fields:
    """Return the fields that are set. Ids and metadata values are often numbers or UUIDs, so they become text."""
    result: Fields = {name: value for name, value in others.items() if value is not None}
    if key is not None:
        result["session_key"] = str(key)
    if metadata:
        result["session_metadata"] = {str(name): str(value) for name, value in metadata.items() if value is not None}
    return result


def merge(outer: Fields, inner: Fields | None) -> Fields:
    if not inner:
        return outer
    return outer | inner | {"session_metadata": outer.get("session_metadata", {}) | inner.get("session_metadata", {})}


@contextmanager
def session(
    key: object = None,
    *,
    metadata: Mapping[str, object] | None = None,
    agent: str | None = None,
    memory_ids: Sequence[str] | None = None,
) -> Iterator[None]:
    """Record the calls of wrapped clients that begin in this block in the session with this key.

    `metadata` is added to the session, `agent` names the caller, and `memory_ids` are those of a recall whose text is
    in the prompt. Blocks nest. Tasks that the block creates inherit it, but threads do not.
    """
    ids = None if memory_ids is None else list(memory_ids)
    outer = current.get()
    current.set(merge(outer or {}, fields(key, metadata, agent=agent, memory_ids=ids)))
    try:
        yield
    finally:
        current.set(outer)  # not reset(), which raises if a generator is finished in another context
