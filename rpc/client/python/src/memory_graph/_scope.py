"""The session, and other fields of RecordCall, that apply to the model calls of the current thread or task."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from .types import ContextDocument, Document

Fields = dict[str, Any]
Documents = Iterable[str | Document | ContextDocument]

current: ContextVar[Fields | None] = ContextVar("memory_graph_session", default=None)


def fields(key: object, metadata: Mapping[str, object] | None, **others: object) -> Fields:
    """Return the fields that are set. Ids and metadata values are often numbers or UUIDs, so they become text."""
    result: Fields = {name: value for name, value in others.items() if value is not None}
    if key is not None:
        result["session_key"] = str(key)
    if metadata:
        result["session_metadata"] = {str(name): str(value) for name, value in metadata.items() if value is not None}
    return result


def labels(environment: object, release: object, tags: str | Iterable[str] | None) -> Fields:
    """Return the labels of a call as text, each None if it is not given. A string is one tag."""
    return {
        "environment": None if environment is None else str(environment),
        "release": None if release is None else str(release),
        "tags": None if tags is None else [str(tag) for tag in ([tags] if isinstance(tags, str) else tags)],
    }


def copy_documents(documents: Documents | None) -> list[Fields] | None:
    """Return documents as the server takes them. Vector stores often have numeric ids and NumPy scores."""
    if documents is None:
        return None
    return [_document(item) for item in ([documents] if isinstance(documents, str | Mapping) else documents)]


def _document(item: object) -> Fields:
    if isinstance(item, str):
        return {"text": item}
    if not isinstance(item, Mapping):
        raise TypeError(f"a document is a string or a dict, not {type(item).__qualname__}")
    if unknown := item.keys() - ContextDocument.__annotations__.keys():
        raise ValueError(f"a document has id, source, text and score, not {', '.join(sorted(map(str, unknown)))}")
    kinds = {"id": str, "source": str, "text": str, "score": float}
    return {name: kind(item[name]) for name, kind in kinds.items() if item.get(name) is not None}


def merge(outer: Fields, inner: Fields | None) -> Fields:
    if not inner:
        return outer
    merged = outer | inner
    merged["session_metadata"] = outer.get("session_metadata", {}) | inner.get("session_metadata", {})
    if "tags" in merged:
        merged["tags"] = sorted({*outer.get("tags", ()), *inner.get("tags", ())})
    return merged


@contextmanager
def session(
    key: object = None,
    *,
    metadata: Mapping[str, object] | None = None,
    agent: str | None = None,
    memory_ids: Sequence[str] | None = None,
    documents: Documents | None = None,
    environment: str | None = None,
    release: str | None = None,
    tags: str | Iterable[str] | None = None,
) -> Iterator[None]:
    """Record the calls of wrapped clients that begin in this block in the session with this key.

    `metadata` is added to the session, `agent` names the caller, and `memory_ids` are those of a recall whose text is
    in the prompt. `documents` are those that were retrieved for the calls. Blocks nest, and their `tags` add up. Tasks
    that the block creates inherit it, but threads do not.
    """
    ids = None if memory_ids is None else list(memory_ids)
    others = labels(environment, release, tags) | {"documents": copy_documents(documents)}
    outer = current.get()
    current.set(merge(outer or {}, fields(key, metadata, agent=agent, memory_ids=ids, **others)))
    try:
        yield
    finally:
        current.set(outer)  # not reset(), which raises if a generator is finished in another context
