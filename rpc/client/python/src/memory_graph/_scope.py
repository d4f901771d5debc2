"""The session, and the other fields of RecordCall, that `wrap` and `session` give to model calls."""

import math
import re
from collections.abc import Iterable, Mapping
from datetime import datetime
from numbers import Real
from typing import Any, Protocol
from uuid import UUID

from .types import ContextDocument, Document

Fields = dict[str, Any]
_SOURCE_NAMES = ("source", "url", "uri", "file_path", "file_name", "filename", "path")  # as in OTLP ingestion
_OF_ONE_SESSION = ("documents", "memory_ids")
_OF_A_PROMPT = (*_OF_ONE_SESSION, "template", "handoffs", "infer_handoffs")
_USER_KEYS = ("user_id", "user")
USER_NAME = re.compile(r"(end[\W_]?)?user([\W_]?id)?", re.IGNORECASE)
_MEMORY_KEY = "memory"
PRIVATE: Fields = {"session_metadata": {_MEMORY_KEY: "off"}}
ROLE_KEY = "memory_graph.role"
APPLICATION_ROLE = "application"
APPLICATION: Fields = {"metadata": {ROLE_KEY: APPLICATION_ROLE}}


class LangChainDocument(Protocol):
    page_content: str


Documents = Iterable[str | Document | ContextDocument | LangChainDocument]


def fields(key: object, metadata: Mapping[str, object] | None, **others: object) -> Fields:
    """Return the fields that are set. Ids and metadata values are often numbers or UUIDs, so they become text."""
    result: Fields = {name: value for name, value in others.items() if value is not None}
    if key is not None:
        result["session_key"] = str(key)
    texts = {str(name): str(value) for name, value in (metadata or {}).items() if value is not None}
    if texts:
        result["session_metadata"] = texts
    return result


def stored_metadata(metadata: Mapping[str, object] | None) -> Fields:
    """Convert metadata as `fields` does, except for the values that the JSON encoder sends as text."""
    given = {str(name): value for name, value in (metadata or {}).items() if value is not None}
    return {name: value if isinstance(value, str | bytes | datetime) else str(value) for name, value in given.items()}


def thread_metadata(config: Mapping[str, Any], of_saver: Fields, of_block: Fields) -> Fields:
    """Return the session metadata of a LangGraph thread, for its checkpoints and its calls.

    A user in LangGraph's own `metadata` counts only if nothing else names one.
    """
    configurable = config.get("configurable") or {}
    user = configurable.get("user_id")
    named: Fields = {} if user is None else {"user_id": str(user)}
    named = named | of_saver | stored_metadata(configurable.get("session_metadata"))
    if users(of_block):
        return named
    return with_user(named, fields(None, {"user_id": _stated_user(config.get("metadata") or {})}))


def _stated_user(metadata: Mapping[object, object]) -> object:
    """Return the id under a key that names a user. `user_id` precedes `user`, which may be a display name."""
    names = [name for name in metadata if USER_NAME.fullmatch(str(name))]
    values = (metadata[name] for name in sorted(names, key=lambda name: -len(str(name))))
    return next((value for value in values if isinstance(value, str | int | UUID) and value != ""), None)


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
    single = isinstance(documents, str | Mapping) or hasattr(documents, "page_content")
    return [_document(item) for item in ([documents] if single else documents)]


def as_document(item: Any) -> Fields | None:
    """Return a LangChain Document, or a dict with a text and its source, as a document; otherwise None."""
    if hasattr(item, "page_content"):
        item = {name: getattr(item, name, None) for name in ("id", "page_content", "metadata")}
    if not isinstance(item, Mapping):
        return None
    members = {**item["metadata"], **item} if isinstance(item.get("metadata"), Mapping) else item
    text = next((item[name] for name in ("page_content", "text", "content") if name in item), None)
    source = next((members[name] for name in _SOURCE_NAMES if members.get(name)), None)
    if not isinstance(text, str) or not (source or "page_content" in item):
        return None
    score = members.get("score")
    score = score if isinstance(score, Real) and math.isfinite(score) else None
    return _document({"id": item.get("id"), "source": source, "text": text, "score": score})


def _document(item: object) -> Fields:
    if isinstance(item, str):
        return {"text": item}
    if hasattr(item, "page_content") and (document := as_document(item)):
        return document
    if not isinstance(item, Mapping):
        raise TypeError(f"a document is a string or a dict, not {type(item).__qualname__}")
    if unknown := item.keys() - ContextDocument.__annotations__.keys():
        raise ValueError(f"a document has id, source, text and score, not {', '.join(sorted(map(str, unknown)))}")
    kinds = {"id": str, "source": str, "text": str, "score": float}
    return {name: kind(item[name]) for name, kind in kinds.items() if item.get(name) is not None}


def users(of: Fields) -> set[str]:
    return {value for name, value in of.get("session_metadata", {}).items() if name in _USER_KEYS and value}


def user(of: Fields) -> str | None:
    """Return the user under the first key that names one."""
    return next(filter(None, map(of.get("session_metadata", {}).get, _USER_KEYS)), None)


def with_user(metadata: Fields, *scopes: Fields) -> Fields:
    """Return metadata that has, unless it names a user itself, the user of the first scope that names one."""
    for named in (metadata, *(scope.get("session_metadata", {}) for scope in scopes)):
        if user := {name: named[name] for name in _USER_KEYS if named.get(name)}:
            return metadata | user
    return metadata


def is_private(of: Fields) -> bool:
    return str(of.get("session_metadata", {}).get(_MEMORY_KEY)).lower() in ("off", "false")


def is_applications(of: Fields) -> bool:
    """Report whether fields mark a call as the application's own."""
    return bool(of.get("metadata", {}).get(ROLE_KEY) == APPLICATION_ROLE)


def without_prompt(of: Fields) -> Fields:
    """Return the fields for a call beside the chat, such as a transcription, which has seen none of its documents."""
    return {name: value for name, value in of.items() if name not in _OF_A_PROMPT}


def refuse_unset_user(recall: object) -> None:
    """Raise if the fields of a recall have a user of None and no other scope, and so would read all visitors' chats."""
    if not isinstance(recall, Mapping) or recall.get("user") is not None or recall.get("namespace"):
        return
    metadata = recall.get("metadata") or {}
    is_unset_in_metadata = any(metadata.get(key, "") is None for key in _USER_KEYS)
    is_only_scope = "user" in recall and not metadata
    if is_unset_in_metadata or is_only_scope:
        raise ValueError("the user of a recall is None; name a user, or leave it out to read what has no user")


def keep_private(inner: Fields, *scopes: Fields) -> Fields:
    """Return fields that mark a private chat if they or any of the scopes do."""
    if is_private(inner) or not any(map(is_private, scopes)):
        return inner
    return merge(inner, PRIVATE)


def changes_key(outer: Fields, inner: Fields) -> bool:
    return "session_key" in outer and bool(inner.get("session_key", outer["session_key"]) != outer["session_key"])


def nest(outer: Fields, inner: Fields) -> Fields:
    """Return the fields of a block inside another. It is the outer user's, unless it names its own."""
    metadata = outer.get("session_metadata", {})
    if users(inner) - users(outer):
        if changes_key(outer, inner):
            metadata = {}
        elif "session_key" in inner and "session_key" not in outer:
            metadata = {name: value for name, value in metadata.items() if name not in _USER_KEYS}
    if changes_key(outer, inner):
        outer = {name: value for name, value in outer.items() if name not in _OF_ONE_SESSION}
    return keep_private(merge(outer | {"session_metadata": metadata} if inner else outer, inner), outer)


def merge(outer: Fields, inner: Fields | None) -> Fields:
    if not inner:
        return outer
    merged = outer | inner
    merged["session_metadata"] = outer.get("session_metadata", {}) | inner.get("session_metadata", {})
    if "tags" in merged:
        merged["tags"] = sorted({*outer.get("tags", ()), *inner.get("tags", ())})
    return keep_private(merged, outer)
