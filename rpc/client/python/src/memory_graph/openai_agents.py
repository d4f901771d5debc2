"""A Session for the OpenAI Agents SDK.

The items are memories in the namespace ["openai-agents", session id], keyed by position from 1. Position 0 holds their
number, and every change is a compare-and-set on it. Each value is JSON inside a <recalled-context> block, which the
server stores and shows to plugins, but keeps out of search and recall.

An item that is too large for a memory is cut into pieces, which are stored first, in the namespace "pieces" below the
session's. Its position holds the list of their keys.
"""

from __future__ import annotations  # so that inspect.signature needs no name of the Agents SDK

import asyncio
import hashlib
import json
import os
import random
import uuid
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from . import _blocks, _frameworks, _run, _scope
from ._client import AsyncClient
from ._errors import Aborted, InvalidArgument, NotFound, ResourceExhausted
from .types import Json

if TYPE_CHECKING:
    from agents import SessionSettings, TResponseInputItem

__all__ = ["MemoryGraphSession"]

_OPEN, _CLOSE = "<recalled-context>", "</recalled-context>"
_MAX_VALUE_BYTES = 1_000_000
_MAX_ITEM_BYTES = 48 << 20  # two parts of 16 MiB in base64; one batch can still delete it
_PIECE_BYTES = 990_000
_BATCH_PIECES = 3
_MAX_ELEMENT_BYTES = 256
_BATCH_ITEMS = 500
_BATCH_BYTES = 3_000_000
_MAX_CONFLICTS = 100
# Sessions that are given addresses share a client, and so a bounded pool, however many an application creates.
_clients: dict[object, AsyncClient] = {}


def _pack(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace").decode()
    return _OPEN + text.replace(_CLOSE, "\\u003c" + _CLOSE[1:]) + _CLOSE


def _unpack(text: str) -> Any:
    return json.loads(text.removeprefix(_OPEN).removesuffix(_CLOSE))


def _cut(text: str) -> list[str]:
    """Cut a packed value into pieces, between lines or sentences if it can, so that plugins see what they must mask."""
    data, pieces, start = text.removeprefix(_OPEN).removesuffix(_CLOSE).encode(), [], 0
    while start < len(data):
        end = start + _PIECE_BYTES
        if end < len(data):
            breaks = (data.rfind(mark, end - _PIECE_BYTES // 10, end) for mark in (b"\\n", b". ", b'","', b" "))
            end = next((at for at in breaks if at > 0), end)
            while data[end] & 0xC0 == 0x80:  # inside a character
                end -= 1
        pieces.append(_OPEN + data[start:end].decode() + _CLOSE)
        start = end
    return pieces


def _shared_client(url: str | Sequence[str] | None) -> AsyncClient:
    client = AsyncClient(url)
    tls = [os.environ.get("MEMORY_GRAPH_TLS" + name) for name in ("", "_CA", "_CERT", "_KEY")]
    return _clients.setdefault((*client._identity(), *tls), client)


async def _attempts() -> AsyncIterator[None]:
    for conflicts in range(_MAX_CONFLICTS):
        yield
        await asyncio.sleep(random.uniform(0, min(0.005 * 2**conflicts, 0.5)))
    raise Aborted(f"other writers changed the session during each of {_MAX_CONFLICTS} attempts")


class MemoryGraphSession:
    """The history of one conversation: `Runner.run(agent, text, session=MemoryGraphSession("ticket-4711"))`.

    `metadata`, such as {"user": "ada"}, is stored with every item, so that an erasure of that subject finds it. If it
    names no user, an item takes that of the `memory_graph.session` block or of the run. Calls that wrapped clients make
    during a run are recorded in the session with this id as its key, and this metadata.
    """

    def __init__(
        self,
        session_id: str,
        url: str | Sequence[str] | AsyncClient | None = None,
        *,
        metadata: Mapping[str, object] | None = None,
        session_settings: SessionSettings | Mapping[str, Any] | None = None,
    ) -> None:
        if not session_id:
            raise ValueError("session_id must not be empty")
        if isinstance(session_settings, Mapping):
            from agents import SessionSettings

            session_settings = SessionSettings().resolve(dict(session_settings))
        self.session_id = session_id
        self.session_settings: SessionSettings | None = session_settings
        self.client = url if isinstance(url, AsyncClient) else _shared_client(url)
        self._session_metadata = _scope.stored_metadata(metadata)  # wrapped clients read it when a run begins
        self._metadata = {"session_key": session_id, **self._session_metadata}
        self._namespace = ["openai-agents", session_id]
        if len(session_id.encode()) > _MAX_ELEMENT_BYTES or "\0" in session_id:
            self._namespace[1:] = ["sha256", hashlib.sha256(session_id.encode()).hexdigest()]
        self._pieces_namespace = [*self._namespace, "pieces"]
        _frameworks.observe()

    async def get_items(self, limit: int | None = None) -> list[TResponseInputItem]:
        """Return all items, or the last `limit`, oldest first."""
        if limit is None and self.session_settings is not None:
            limit = self.session_settings.limit
        async for _ in _attempts():
            length, version = await self._head()
            first = 1 if limit is None else max(length - limit, 0) + 1
            stored = await self._read(range(first, length + 1), version)
            items = None if stored is None else await self._join(stored, version)
            if items is not None:
                break
        return items or []

    async def add_items(self, items: list[TResponseInputItem]) -> None:
        """Append items. Up to 500 items and 3 MB are appended all or none."""
        batches: list[list[str]] = []
        total = 0
        for index, item in enumerate(items):
            size = len((text := _pack(item)).encode())
            if size > _MAX_ITEM_BYTES:
                error = InvalidArgument(f"items[{index}]: is {size} bytes as JSON, at most {_MAX_ITEM_BYTES}")
                error.field = f"items[{index}]"
                raise error
            if not batches or len(batches[-1]) == _BATCH_ITEMS or total + size > _BATCH_BYTES:
                batches.append([])
                total = 0
            batches[-1].append(text)
            total += size
        for batch in batches:
            await self._append(batch)

    async def pop_item(self) -> TResponseInputItem | None:
        """Remove and return the last item, or None if there is none."""
        async for _ in _attempts():
            length, version = await self._head()
            if length == 0:
                break
            stored = await self._read(range(length, length + 1), version)
            if stored is None or (items := await self._join(stored, version)) is None:
                continue
            pieces = [self._piece(key) for value in stored if isinstance(value, list) for key in value]
            if await self._change(length, version, remove=1, pieces=pieces) and items:
                return items[0]
        return None

    async def clear_session(self) -> None:
        """Remove all items, from the end. An interruption leaves the beginning of the history."""
        most = _BATCH_ITEMS
        async for _ in _attempts():
            length, version = await self._head()
            try:
                while length and await self._change(length, version, remove=min(length, most)):
                    length, version = await self._head()
            except ResourceExhausted as error:  # the items are too large to delete in one batch
                if most == 1 or error.retry_after is not None:
                    raise
                most = max(most // 10, 1)
            if length == 0 and await self._delete_pieces():
                return

    async def _append(self, texts: list[str]) -> None:
        keys: list[list[str]] = [[] for _ in texts]
        async for _ in _attempts():
            if not await self._commit(checks=[self._piece(key) for some in keys for key in some]):
                keys = [[] for _ in texts]  # the session was cleared meanwhile
            keys = [some or await self._put_pieces(text) for some, text in zip(keys, texts, strict=True)]
            values = [_pack(some) if some else text for some, text in zip(keys, texts, strict=True)]
            pieces = [self._piece(key) for some in keys for key in some]
            if await self._change(*await self._head(), append=values, pieces=pieces):
                return

    def _item_metadata(self) -> Json:
        """Return the metadata of a new item. Its user lets an erasure find it after the recorded session is gone."""
        scopes = (scope.fields for scope in (_blocks.current(), _run.current()) if scope)
        return _scope.with_user(self._metadata, *scopes)

    def _piece(self, key: str) -> Json:
        return {"namespace": self._pieces_namespace, "key": key}

    async def _put_pieces(self, text: str) -> list[str]:
        """Store the pieces of an item and return their keys, or none if it fits into one memory."""
        if len(text.encode()) <= _MAX_VALUE_BYTES:
            return []
        pieces = {uuid.uuid4().hex: piece for piece in _cut(text)}
        metadata = self._item_metadata()
        puts = [self._piece(key) | {"metadata": metadata, "text": piece} for key, piece in pieces.items()]
        for first in range(0, len(puts), _BATCH_PIECES):
            await self._commit(puts=puts[first : first + _BATCH_PIECES])
        return list(pieces)

    async def _join(self, stored: list[Any], version: int) -> list[TResponseInputItem] | None:
        """Replace each list of keys with its item. Return None if the session is no longer at the version."""
        items = []
        for value in stored:
            if not isinstance(value, list):
                items.append(value)
                continue
            found = []
            for first in range(0, len(value), _BATCH_PIECES):
                refs = [self._piece(key) for key in value[first : first + _BATCH_PIECES]]
                found += (await self.client.get_memories(refs))["memories"]
            if len(found) == len(value):
                items.append(json.loads("".join(piece["text"][len(_OPEN) : -len(_CLOSE)] for piece in found)))
            elif (await self._head())[1] != version:
                return None
        return items

    async def _delete_pieces(self) -> bool:
        """Delete all pieces, also those of interrupted appends. Return False if the session is no longer empty."""
        while found := (await self.client.list_memories(self._pieces_namespace))["memories"]:
            deletes = [{"id": piece["id"]} for piece in found]
            if not await self._commit(deletes=deletes, checks=[self._ref(0) | {"if_version": 0}]):
                return False
        return True

    def _ref(self, position: int) -> Json:
        return {"namespace": self._namespace, "key": f"{position:012d}"}

    async def _head(self) -> tuple[int, int]:
        """Return the number of items, and the version of that number."""
        found = (await self.client.get_memories([self._ref(0)]))["memories"]
        return (_unpack(found[0]["text"]), found[0]["version"]) if found else (0, 0)

    async def _read(self, positions: range, version: int) -> list[Any] | None:
        """Return the values at these positions, or None if the session is no longer at the version."""
        items: list[Any] = []
        most = _BATCH_ITEMS
        while positions:
            try:
                reply = await self.client.get_memories([self._ref(0), *map(self._ref, positions[:most])])
            except ResourceExhausted as error:
                if most == 1 or error.retry_after is not None:
                    raise
                most = max(min(most, len(positions)) // 2, 1)
                continue
            found = reply["memories"]
            if not found or found[0]["key"] != self._ref(0)["key"] or found[0]["version"] != version:
                return None
            items += [_unpack(memory["text"]) for memory in found[1:]]
            positions = positions[most:]
        return items

    async def _change(
        self, length: int, version: int, *, append: Sequence[str] = (), remove: int = 0, pieces: Sequence[Json] = ()
    ) -> bool:
        """Append or remove items that have these pieces, in one commit. Return False on a conflict."""
        metadata = self._item_metadata()
        puts = [self._ref(length + 1 + i) | {"metadata": metadata, "text": text} for i, text in enumerate(append)]
        deletes = [self._ref(length - i) for i in range(remove)]
        head = self._ref(0) | {"if_version": version}
        if remaining := length + len(append) - remove:
            # The number takes no user from a run, so that it stays if another user's items do.
            puts.append(head | {"metadata": self._metadata, "text": _pack(remaining)})
        else:
            deletes.append(head)
        if remove:
            return await self._commit(puts=puts, deletes=[*deletes, *pieces])
        return await self._commit(puts=puts, checks=pieces)

    async def _commit(self, **lists: Sequence[Json]) -> bool:
        """Apply a batch. Return False if one of its conditions fails."""
        try:
            if any(lists.values()):
                await self.client.batch_memories(**lists)
        except Aborted:
            return False
        except NotFound as error:
            if error.reason != "RESULT_SINCE_DELETED":  # a retry of a batch that took effect
                raise
        return True
