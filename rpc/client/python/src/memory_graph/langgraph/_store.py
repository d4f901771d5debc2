"""LangGraph's store interface on MemoryService: an item is a memory with a JSON value."""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import zip_longest
from typing import Any

from langgraph.store.base import (
    BaseStore,
    GetOp,
    Item,
    ListNamespacesOp,
    Op,
    PutOp,
    Result,
    SearchItem,
    SearchOp,
    TTLConfig,
)

from .. import _run, _scope
from .._calls import _post
from .._client import unless_sources_refused
from .._errors import InvalidArgument, MemoryGraphError, ResourceExhausted
from .._json import encode
from .._pages import Cursor
from .._recorder import log
from .._retry import Request
from ..types import Json
from ._io import BATCH_ITEMS, Connection, Operation, Url, batches
from ._saver import MemoryGraphSaver

Namespace = tuple[str, ...]
_QUERY_CHARS = 16_000
_SEARCH_OPERATORS = re.compile(r'"|(?<!\w)-')


def _item(memory: Json) -> Json:
    """Return the arguments of an Item. Other writers of memories may have stored a text, or JSON that is no object."""
    value = json.loads(memory["json"]) if memory["json"] else {"text": memory["text"]}
    return {
        "namespace": tuple(memory["namespace"]),
        "key": memory["key"],
        "value": value if isinstance(value, dict) else {"value": value},
        "created_at": datetime.fromisoformat(memory["created_at"]),
        "updated_at": datetime.fromisoformat(memory["updated_at"]),
    }


def _read(path: str, **fields: Any) -> Operation[Any]:
    """Name the current session, so that the server links its calls to the items that they contain."""
    if key := _run.call_fields({}, _run.current()).get("session_key"):
        try:
            return (yield _post(path, **fields, session_key=key))
        except InvalidArgument as error:  # the key is too long
            if error.field != "session_key":
                raise
    return (yield _post(path, **fields))


def _thread_session(run: _run.Run, connection: Connection) -> Operation[list[str]]:
    """Return the session of a run's thread, as the source of a put that no recorded call came before."""
    saver = ((run.config or {}).get("configurable") or {}).get("__pregel_checkpointer")
    with suppress(MemoryGraphError):
        if isinstance(saver, MemoryGraphSaver) and saver._connection.cluster == connection.cluster:
            return [(yield from saver._session_of(run.config))]
    return []


def _write(changes: list[tuple[str, Json]], sources: list[str]) -> Operation[None]:
    lists: Json = {name: [entry for kind, entry in changes if kind == name] for name in dict(changes)}
    if sources and "puts" in lists:
        derived: Json = lists | {"puts": [put | {"source_ids": sources} for put in lists["puts"]]}
        with unless_sources_refused():
            yield _post("/v1/memories/batch", **derived)
            return
    yield _post("/v1/memories/batch", **lists)


def _get(ops: Sequence[GetOp]) -> Operation[dict[tuple[Namespace, str], Json]]:
    try:
        refs = [{"namespace": op.namespace, "key": op.key} for op in ops]
        reply = yield from _read("/v1/memories/batch-get", refs=refs)
        return {(tuple(memory["namespace"]), memory["key"]): memory for memory in reply["memories"]}
    except ResourceExhausted as error:
        if len(ops) == 1 or not error.reason.endswith("TOO_LARGE"):
            raise
    return (yield from _get(ops[: len(ops) // 2])) | (yield from _get(ops[len(ops) // 2 :]))


def _list(count: int, offset: int = 0, **fields: Any) -> Operation[list[Json]]:
    found: list[Json] = []
    fields |= {"limit": min(count, BATCH_ITEMS), "offset": offset}
    cursor = Cursor()
    while cursor.more and len(found) < count:
        reply = yield from _read("/v1/memories/search", **fields, **cursor.fields)
        cursor.advance(reply)
        found += reply["memories"]
        for warning in reply["warnings"]:
            log.warning("memory_graph: %s", warning)
    return found[:count]


def _search(op: SearchOp) -> Operation[list[Json]]:
    """With a query, return the matches and then the other items, because callers expect the best `limit` of all."""
    if op.limit < 0 or op.offset < 0:
        raise ValueError("limit and offset must not be negative")
    fields: Json = {"namespace": op.namespace_prefix, "filter": encode(op.filter).decode() if op.filter else None}
    words = _SEARCH_OPERATORS.sub(" ", (op.query or "")[:_QUERY_CHARS]).strip()
    if not words:
        return (yield from _list(op.limit, op.offset, **fields))
    end = op.offset + op.limit
    found = yield from _list(end, q=words, **fields)
    if len(found) < end:
        matched = {memory["id"] for memory in found}
        found += [memory for memory in (yield from _list(end, **fields)) if memory["id"] not in matched]
    return found[op.offset : end]


def _namespaces(op: ListNamespacesOp) -> Operation[list[Namespace]]:
    if op.limit < 0 or op.offset < 0 or op.max_depth is not None and op.max_depth < 1:
        raise ValueError("limit and offset must not be negative, and max_depth must be positive")
    params: Json = {"max_depth": op.max_depth, "offset": op.offset, "limit": min(op.limit, BATCH_ITEMS)}
    for kind, step in (("prefix", 1), ("suffix", -1)):
        paths = [condition.path[::step] for condition in op.match_conditions or () if condition.match_type == kind]
        elements = [set(column) - {"*"} or {"*"} for column in zip_longest(*paths, fillvalue="*")]
        if any(len(element) > 1 for element in elements):  # the conditions contradict each other
            return []
        params[kind] = [element.pop() for element in elements][::step]
    found: list[Namespace] = []
    cursor = Cursor()
    while cursor.more and len(found) < op.limit:
        reply = yield Request("GET", "/v1/namespaces", params=params | cursor.fields)
        cursor.advance(reply)
        found += [tuple(namespace["elements"]) for namespace in reply["namespaces"]]
    return found[: op.limit]


class MemoryGraphStore(BaseStore):
    """Keeps each item as a memory, which `recall` and the console also find. It is synchronous and async.

    `url` is addresses, or a Client for credentials and TLS. `metadata` is stored with every item; as a function of the
    namespace, such as `lambda namespace: {"user": namespace[1]}`, it lets the erasure of a subject find their items.
    An item that a run puts has the run's latest recorded call, or else its session, as its source, unless
    `link_sources` is false. An item without a user is erased with that session if no other user wrote or read it.
    """

    supports_ttl = True

    def __init__(
        self,
        url: Url = None,
        *,
        metadata: Mapping[str, object] | Callable[[Namespace], Mapping[str, object]] | None = None,
        ttl: TTLConfig | None = None,
        link_sources: bool = True,
    ) -> None:
        self._connection, self._metadata, self.ttl_config = Connection(url), metadata, ttl
        self._link_sources = link_sources

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        ops = list(ops)
        run = self._source_run(ops)
        return self._connection.run(self._batch(ops, run, run.trail().sources() if run else []))

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        ops = list(ops)
        run = self._source_run(ops)
        return await self._connection.arun(self._batch(ops, run, await run.trail().asources() if run else []))

    def _source_run(self, ops: list[Op]) -> _run.Run | None:
        puts = any(isinstance(op, PutOp) and op.value is not None for op in ops)
        return _run.current() if puts and self._link_sources else None

    def _batch(self, ops: list[Op], run: _run.Run | None, sources: list[str]) -> Operation[list[Result]]:
        """As in LangGraph's own stores, every read sees the state before the batch, and the last put of a key wins."""
        puts = {(tuple(op.namespace), op.key): op for op in ops if isinstance(op, PutOp)}
        changes = {address: self._change(op) for address, op in puts.items() if op.key or op.value is not None}
        stored: dict[tuple[Namespace, str], Json] = {}
        for gets in batches(op for op in ops if isinstance(op, GetOp) and op.key):
            stored |= yield from _get(gets)
        results: list[Result] = []
        for op in ops:
            read: list[Json] = []
            if isinstance(op, GetOp):
                read = [memory] if (memory := stored.get((tuple(op.namespace), op.key))) else []
                results.append(Item(**_item(read[0])) if read else None)
            elif isinstance(op, SearchOp):
                read = yield from _search(op)
                results.append([SearchItem(**_item(memory), score=memory["score"] or None) for memory in read])
            elif isinstance(op, ListNamespacesOp):
                results.append((yield from _namespaces(op)))
            elif isinstance(op, PutOp):
                results.append(None)
            else:
                raise ValueError(f"unknown operation {type(op).__name__}")
            for memory in read:
                if memory["ttl_seconds"] and getattr(op, "refresh_ttl", False):
                    address = (tuple(memory["namespace"]), memory["key"])
                    changes.setdefault(address, ("refreshes", {"namespace": address[0], "key": address[1]}))
        if run and not sources:
            sources = yield from _thread_session(run, self._connection)
        for batch in batches(changes.values(), lambda change: len(encode(change))):
            yield from _write(batch, sources)
        return results

    def _change(self, op: PutOp) -> tuple[str, Json]:
        entry: Json = {"namespace": op.namespace, "key": op.key}
        if op.value is None:
            return "deletes", entry
        if not op.key:
            raise ValueError("key must not be empty")
        if op.ttl is not None and op.ttl <= 0:
            raise ValueError(f"ttl is {op.ttl}, must be a positive number of minutes or None")
        metadata = _scope.stored_metadata(self._metadata(op.namespace) if callable(self._metadata) else self._metadata)
        value = encode(dict(op.value)).decode()
        return "puts", entry | {"json": value, "metadata": metadata, "ttl_seconds": 60 * (op.ttl or 0)}
