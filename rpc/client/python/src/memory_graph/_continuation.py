"""Shortens a call that continues a recorded one to its new messages. It remembers digests and tokens, never text."""

import hashlib
import json
from collections import OrderedDict
from dataclasses import dataclass
from typing import Any

from ._scope import Fields
from ._turn import is_content, previous_id

MAX_CALLS = 10_000
_LISTS = ("messages", "contents", "input")
_SYSTEM = ("system", "instructions", "systemInstruction", "system_instruction")
_TOOLS = ("tools", "functions")


def _encode(value: Any) -> bytes:
    return json.dumps(value).encode() + b"\n"


def _digest(value: Any) -> bytes:
    return hashlib.sha256(_encode(value)).digest()


def _is_system(item: Any) -> bool:
    return isinstance(item, dict) and item.get("role") in ("system", "developer")


@dataclass(frozen=True)
class _Known:
    token: str
    system: bytes
    tools: bytes


class Conversation:
    """The request body of a call, split into its system prompt, its tools and its other messages."""

    def __init__(self, call: Fields, member: str) -> None:
        self._call, self._member = call, member
        body = call["input"]
        first = next((index for index, item in enumerate(body[member]) if not _is_system(item)), len(body[member]))
        self._leading, self.messages = body[member][:first], body[member][first:]
        self.system = _digest([self._leading, *map(body.get, _SYSTEM)])
        self.tools = _digest([*map(body.get, _TOOLS)])
        chain = hashlib.sha256(_encode([member, call.get("session_key") or call.get("session_metadata")]))
        self.prefixes = []  # the digest of the session and the messages up to each one
        for message in self.messages:
            chain.update(_encode(message))
            self.prefixes.append(chain.digest())

    @staticmethod
    def of(call: Fields) -> Conversation | None:
        body = call.get("input")
        if not isinstance(body, dict) or previous_id(body) or call.get("previous_call_id"):
            return None
        member = next((name for name in _LISTS if body.get(name) is not None), "")
        has_messages = isinstance(body.get(member), list) and not is_content(body[member])
        return Conversation(call, member) if has_messages else None

    def after(self, count: int, known: _Known) -> Fields:
        """Return the call without its first `count` messages, and without what else the known call had."""
        body = self._call["input"]
        same_system, same_tools = known.system == self.system, known.tools == self.tools and any(map(body.get, _TOOLS))
        left_out = (_SYSTEM if same_system else ()) + (_TOOLS if same_tools else ())
        body = {name: value for name, value in body.items() if name not in left_out}
        body[self._member] = ([] if same_system else self._leading) + self.messages[count:]
        continuation = {"token": known.token, "input": body, "same_system": same_system, "same_tools": same_tools}
        return self._call | {"input": None, "continuation": continuation}


class Continuations:
    """The most recently used calls of one recorder. Only its thread uses it."""

    def __init__(self) -> None:
        self._known: OrderedDict[bytes, _Known] = OrderedDict()

    def shorten(self, conversation: Conversation) -> Fields | None:
        for count in range(len(conversation.messages) - 1, 0, -1):
            prefix = conversation.prefixes[count - 1]
            if prefix in self._known and not _is_system(conversation.messages[count]):
                self._known.move_to_end(prefix)
                return conversation.after(count, self._known[prefix])
        return None

    def remember(self, conversation: Conversation, token: str | None) -> None:
        if token and conversation.prefixes:
            self._known[conversation.prefixes[-1]] = _Known(token, conversation.system, conversation.tools)
            self._known.move_to_end(conversation.prefixes[-1])
            if len(self._known) > MAX_CALLS:
                self._known.popitem(last=False)

    def forget(self, conversation: Conversation) -> None:
        for prefix in conversation.prefixes:
            self._known.pop(prefix, None)
