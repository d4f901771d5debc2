"""wrap(memory=True): recalls the user's profile before a model call. A failure costs the call only its memory."""

import asyncio
import hashlib
import json
import time
import weakref
from collections import OrderedDict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any

from . import _blocks, _json, _scope
from ._calls import _list
from ._capture import Capture
from ._client import AsyncClient, Client
from ._recorder import Recorder, log
from ._retry import Request
from ._turn import Api, Turn, previous_id, without_thinking
from .types import Json, MemoryOptions, Recall

MAX_BLOCKS = 5000
BLOCK_IDLE_SECONDS = 600.0
_MAX_RESPONSES = 5000
_MAX_EARLIER_MESSAGES = 2
_MAX_QUERY_CHARS = 8000
# The reasons of CheckRecall for which a tool loop gives up its block. A superseded fact may still be shown.
_WITHDRAWN = ("not_found", "out_of_scope", "withheld")
_UNCHECKED = "a tool loop keeps its memories without checking them"
_NO_USER = "no open session block names a user; use `with memory_graph.session(key, metadata={'user_id': ...})`"


def recall_options(given: Mapping[str, Any]) -> Json:
    """Return a copy of the argument `memory` of wrap, as fields of Recall."""
    known = MemoryOptions.__annotations__
    if unknown := [name for name in given if name not in known]:
        raise ValueError(f"memory takes {', '.join(known)}, not {unknown[0]!r}; only a session block names the user")
    options = {name: value for name, value in given.items() if value is not None}
    if "namespace" in options:
        options["namespace"] = _list(options["namespace"])
    return options


@dataclass(frozen=True)
class _Profile:
    """A recalled block, a hash of the id and text of each of its items, and their ids."""

    text: str = ""
    items: frozenset[int] = frozenset()
    ids: tuple[str, ...] = ()
    # If it has replaced a block during a tool loop, the number of messages at that time.
    replaced_at: int = 0


class _State:
    """What the wrapped clients of one recorder share. So a block is never found under another cluster or tenant."""

    def __init__(self, client: Client) -> None:
        self.async_client = AsyncClient.__new__(AsyncClient)
        vars(self.async_client).update(vars(client), _pools={})
        self.warned: set[str] = set()
        # For each response that a call may continue, the items of the latest block in its chain.
        self.chains: OrderedDict[str, frozenset[int]] = OrderedDict()
        self._blocks: OrderedDict[bytes, tuple[_Profile, float]] = OrderedDict()

    def find(self, key: bytes) -> _Profile | None:
        block, expiry = self._blocks.get(key, (None, 0.0))
        return block if time.monotonic() < expiry else None

    def keep(self, key: bytes, block: _Profile) -> None:
        self._blocks.pop(key, None)
        self._blocks[key] = (block, time.monotonic() + BLOCK_IDLE_SECONDS)
        if len(self._blocks) > MAX_BLOCKS:
            self._blocks.popitem(last=False)


_states: weakref.WeakKeyDictionary[Recorder, _State] = weakref.WeakKeyDictionary()


def _state_of(recorder: Recorder) -> _State:
    return _states.get(recorder) or _states.setdefault(recorder, _State(recorder.client))


class _Chain:
    """The items of the latest block that the provider keeps for a call. There are none if it may drop earlier input."""

    def __init__(self, capture: Capture, api: Api, body: Json) -> None:
        self._known = _state_of(capture.target.recorder).chains
        self.items: frozenset[int] = frozenset()
        may_truncate = body.get("truncation") == "auto" or body.get("context_management")
        if api in ("responses", "interactions") and not may_truncate:
            self.items = self._known.get(previous_id(body), frozenset())
            capture.on_id = self._extend

    def _extend(self, response_id: str) -> None:
        self._known[response_id] = self.items
        if len(self._known) > _MAX_RESPONSES:
            self._known.popitem(last=False)


@dataclass
class _Lookup:
    """The block for one call. It is None while it must be recalled."""

    capture: Capture
    turn: Turn
    request: Request
    key: bytes
    chain: _Chain
    block: _Profile | None
    replaced_at: int = 0

    def check(self) -> Request | None:
        """Return the request that asks whether a model may still get the block of a tool loop."""
        if self.block is None or not self.block.ids:
            return None
        scope = {name: self.request.body.get(name) for name in ("user", "namespace")}
        return replace(self.request, path="/v1/recall/check", body={"node_ids": self.block.ids, **scope})

    def accept_check(self, reply: Json) -> None:
        if any(restriction["reason"] in _WITHDRAWN for restriction in reply["restrictions"].values()):
            self.block = None
            self.replaced_at = len(self.turn.messages)

    def accept(self, reply: Recall) -> None:
        items = reply.get("items", ())
        hashes = frozenset(hash((item["id"], item["text"])) for item in items)
        self.block = _Profile(reply["text"], hashes, tuple(item["id"] for item in items))
        for warning in reply["warnings"]:
            self.capture.target.recorder._warn("recall warning", "recalled with a warning: %s", warning)

    def finish(self) -> Json | None:
        """Return the request to send. The turn keeps its block, or its lack of one, for the rest of a tool loop."""
        block = self.block or _Profile()
        if self.replaced_at:
            block = replace(block, replaced_at=self.replaced_at)
        _state_of(self.capture.target.recorder).keep(self.key, block)
        exchange = self.capture.exchange
        exchange.start = time.time()
        is_in_chain = block.items and block.items <= self.chain.items
        sent = None
        if block.text and not is_in_chain:
            sent, recorded = self.turn.with_block(block.text)
            self.chain.items = block.items
            exchange.request = _json.encode(recorded)
        if self.turn.api != "anthropic":
            return sent
        # Earlier turns are resent without their blocks, so the text before their thinking has changed too.
        stale = max(self.turn.index, block.replaced_at)
        return without_thinking(sent or self.turn.body, stale) or sent


def add(capture: Capture, api: Api) -> Json | None:
    """Return the request of a call with the user's memories, or None if it is to be sent as it is."""
    with _without_failing(capture):
        if lookup := _begin(capture, api):
            client = capture.target.recorder.client
            with _without_failing(capture, _UNCHECKED):
                if check := lookup.check():
                    lookup.accept_check(client._send(check, Json))
            with _without_failing(capture):
                if lookup.block is None:
                    lookup.accept(client._send(lookup.request, Recall))
            return lookup.finish()
    return None


async def async_add(capture: Capture, api: Api) -> Json | None:
    """As `add`, without blocking the event loop."""
    with _without_failing(capture):
        if lookup := _begin(capture, api):
            client = _state_of(capture.target.recorder).async_client
            with _without_failing(capture, _UNCHECKED):
                if check := lookup.check():
                    async with asyncio.timeout(check.max_timeout):
                        lookup.accept_check(await client._send(check, Json))
            with _without_failing(capture):
                if lookup.block is None:
                    async with asyncio.timeout(lookup.request.max_timeout):  # includes the wait for a connection
                        lookup.accept(await client._send(lookup.request, Recall))
            return lookup.finish()
    return None


def warn_once(capture: Capture, cause: str) -> None:
    warned = _state_of(capture.target.recorder).warned
    if cause not in warned:
        warned.add(cause)
        log.warning("memory_graph: calls get no memory, because %s", cause)


def _begin(capture: Capture, api: Api) -> _Lookup | None:
    timeout = capture.target.memory_timeout
    fields = capture.exchange.fields
    gets_no_memory = _scope.is_private(fields) or _scope.is_applications(fields)
    if timeout is None or capture.exchange.kind != "chat" or gets_no_memory:
        return None
    user = _user(capture)
    if not user:
        return None
    call = json.loads(capture.exchange.request)
    turn = Turn.of(api, call)
    if turn and turn.has_block():
        return None
    chain = _Chain(capture, api, call)  # a call with only tool results continues it too
    if turn is None:
        return None
    text, session_key = turn.text(), fields.get("session_key")
    # Without a key, the server could not leave out the turns of this conversation.
    scope = {"exclude_session": session_key} if session_key else {"memories_only": True}
    state = _state_of(capture.target.recorder)
    body = {**capture.target.memory_options, "q": _query(text), "user": user, "profile": True, **scope}
    key = hashlib.sha256(json.dumps([body, text]).encode()).digest()
    earlier = [_query(message) for message in islice(turn.earlier_texts(), _MAX_EARLIER_MESSAGES)]
    body |= {"recent_messages": True, "omit_uuid_keys": True}
    if earlier:
        body["earlier_messages"] = earlier
    block = state.find(key) if turn.is_in_tool_loop() else None
    return _Lookup(capture, turn, Request("POST", "/v1/recall", body, max_timeout=timeout), key, chain, block)


def _user(capture: Capture) -> str | None:
    """Return the user of the open block. A task that outlives its block may serve others too."""
    block = _blocks.current()
    users = _scope.users(block.fields) if block and not block.user_has_left() else set()
    if not users:
        warn_once(capture, _NO_USER)
    elif len(users) > 1:
        warn_once(capture, "their session block names different users as `user_id` and `user`")
    else:
        return users.pop()
    return None


def _query(text: str) -> str:
    """Return a text that the server accepts. The question in a long message is usually at one of its ends."""
    if len(text) > _MAX_QUERY_CHARS:
        text = f"{text[: _MAX_QUERY_CHARS // 2]}\n{text[-_MAX_QUERY_CHARS // 2 :]}"
    return text.encode(errors="replace").decode().strip() or "?"


@contextmanager
def _without_failing(capture: Capture, effect: str = "a call goes on without memory") -> Iterator[None]:
    try:
        yield
    except Exception as error:
        cause = f"no reply in {capture.target.memory_timeout} s" if isinstance(error, TimeoutError) else repr(error)
        capture.target.recorder._warn(effect, "%s: %s", effect, cause)
    except BaseException:  # it was cancelled before anything was sent to the model
        capture.discard()
        raise
