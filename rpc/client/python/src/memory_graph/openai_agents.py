"""A Session for the OpenAI Agents SDK.

The items are memories in the namespace ["openai-agents", session id], keyed by position from 1. Position 0 holds their
number, and every change is a compare-and-set on it. Each value is JSON inside a <recalled-context> block, which the
server stores and shows to plugins, but keeps out of search and recall.
"""

import asyncio
import hashlib
import json
import random
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ._client import AsyncClient
from ._errors import Aborted, InvalidArgument, NotFound, ResourceExhausted
from .types import Json

if TYPE_CHECKING:
    from agents import SessionSettings, TResponseInputItem

__all__ = ["MemoryGraphSession"]

_OPEN, _CLOSE = "<recalled-context>", "</recalled-context>"
_MAX_VALUE_BYTES = 1_000_000
_MAX_ELEMENT_BYTES = 256
_BATCH_ITEMS = 500
_BATCH_BYTES = 3_000_000
_MAX_CONFLICTS = 100


def _pack(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace").decode()
    return _OPEN + text.replace(_CLOSE, "\\u003c" + _CLOSE[1:]) + _CLOSE


def _unpack(text: str) -> Any:
    return json.loads(text.removeprefix(_OPEN).removesuffix(_CLOSE))


async def _attempts() -> AsyncIterator[None]:
    for conflicts in range(_MAX_CONFLICTS):
        yield
        await asyncio.sleep(random.uniform(0, min(0.005 * 2**conflicts, 0.5)))
    raise Aborted(f"other writers changed the session during each of {_MAX_CONFLICTS} attempts")


class MemoryGraphSession:
    """The history of one conversation: `Runner.run(agent, text, session=MemoryGraphSession("ticket-4711"))`.

    `metadata`, such as {"user": "ada"}, is stored with every item, so that an erasure of that subject finds it.
    """

    def __init__(
        self,
        session_id: str,
        url: str | Sequence[str] | AsyncClient | None = None,
        *,
        metadata: Mapping[str, str] | None = None,
        session_settings: "SessionSettings | None" = None,
    ) -> None:
        if not session_id:
            raise ValueError("session_id must not be empty")
        self.session_id, self.session_settings = session_id, session_settings
        self.client = url if isinstance(url, AsyncClient) else AsyncClient(url)
        self._metadata = {"session_key": session_id, **(metadata or {})}
        self._namespace = ["openai-agents", session_id]
        if len(session_id.encode()) > _MAX_ELEMENT_BYTES or "\0" in session_id:
            self._namespace[1:] = ["sha256", hashlib.sha256(session_id.encode()).hexdigest()]

    async def get_items(self, limit: int | None = None) -> "list[TResponseInputItem]":
        """Return all items, or the last `limit`, oldest first."""
        if limit is None and self.session_settings is not None:
            limit = self.session_settings.limit
        async for _ in _attempts():
            length, version = await self._head()
            first = 1 if limit is None else max(length - limit, 0) + 1
            if (items := await self._read(range(first, length + 1), version)) is not None:
                break
        return items or []

    async def add_items(self, items: "list[TResponseInputItem]") -> None:
        """Append items. Up to 500 items and 3 MB are appended all or none."""
        batches: list[list[str]] = []
        total = 0
        for index, item in enumerate(items):
            size = len((text := _pack(item)).encode())
            if size > _MAX_VALUE_BYTES:
                error = InvalidArgument(f"items[{index}]: is {size} bytes as JSON, at most {_MAX_VALUE_BYTES}")
                error.field = f"items[{index}]"
                raise error
            if not batches or len(batches[-1]) == _BATCH_ITEMS or total + size > _BATCH_BYTES:
                batches.append([])
                total = 0
            batches[-1].append(text)
            total += size
        for batch in batches:
            async for _ in _attempts():
                if await self._change(*await self._head(), append=batch):
                    break

    async def pop_item(self) -> "TResponseInputItem | None":
        """Remove and return the last item, or None if there is none."""
        async for _ in _attempts():
            length, version = await self._head()
            if length == 0:
                break
            items = await self._read(range(length, length + 1), version)
            if items is not None and await self._change(length, version, remove=1) and items:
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
            if length == 0:
                return

    def _ref(self, position: int) -> Json:
        return {"namespace": self._namespace, "key": f"{position:012d}"}

    async def _head(self) -> tuple[int, int]:
        """Return the number of items, and the version of that number."""
        found = (await self.client.get_memories([self._ref(0)]))["memories"]
        return (_unpack(found[0]["text"]), found[0]["version"]) if found else (0, 0)

    async def _read(self, positions: range, version: int) -> "list[TResponseInputItem] | None":
        """Return the items at these positions, or None if the session is no longer at the version."""
        items: list[TResponseInputItem] = []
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

    async def _change(self, length: int, version: int, *, append: Sequence[str] = (), remove: int = 0) -> bool:
        """Append or remove items in one commit. Return False if the session is no longer at the version."""
        common = {"metadata": self._metadata}
        puts = [self._ref(length + 1 + i) | common | {"text": text} for i, text in enumerate(append)]
        deletes = [self._ref(length - i) for i in range(remove)]
        head = self._ref(0) | {"if_version": version}
        if remaining := length + len(append) - remove:
            puts.append(head | common | {"text": _pack(remaining)})
        else:
            deletes.append(head)
        try:
            await self.client.batch_memories(puts=puts, deletes=deletes)
        except Aborted:
            return False
        except NotFound as error:
            if error.reason != "RESULT_SINCE_DELETED":  # a retry of a batch that took effect
                raise
        return True
