"""Finds the newest user message in the body of a model call, and adds a block of recalled text to it."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

from .types import Json

Api = Literal["chat", "responses", "anthropic", "gemini", "interactions"]

# The types of the parts of a step in Gemini's Interactions API.
CONTENT_TYPES = ("text", "image", "audio", "video", "document")
_LISTS: dict[Api, str] = {
    "chat": "messages",
    "responses": "input",
    "anthropic": "messages",
    "gemini": "contents",
    "interactions": "input",
}
_BLOCK_NAME = "recalled-context"
_MAX_CACHE_BREAKPOINTS = 4  # Anthropic's limit, which includes the automatic one


@dataclass(frozen=True)
class Turn:
    """A request, and the index of its newest user message."""

    api: Api
    body: Json
    messages: list[Json]
    index: int

    @staticmethod
    def of(api: Api, body: Json) -> Turn | None:
        """Return None if the request has no user message, as when the provider keeps the conversation."""
        messages = body.get(_LISTS[api]) or []
        if isinstance(messages, str):
            messages = [{"role": "user", "content": messages}]
        elif api == "interactions":
            messages = messages if isinstance(messages, list) else [messages]
            if is_content(messages):
                messages = [{"type": "user_input", "content": messages}]
        for index, message in reversed(list(enumerate(messages))):
            if _is_from_user(api, message):
                return Turn(api, body, messages, index)
        return None

    def text(self) -> str:
        return _text(self.messages[self.index])

    def earlier_texts(self) -> Iterator[str]:
        """Yield the user's earlier messages that have words, newest first, without blocks of recalled text."""
        for message in reversed(self.messages[: self.index]):
            if _is_from_user(self.api, message) and (text := without_blocks(_text(message)).strip()):
                yield text

    def has_block(self) -> bool:
        """Report whether the application has added a block itself."""
        return self.text().rstrip().endswith(f"</{_BLOCK_NAME}>")

    def is_in_tool_loop(self) -> bool:
        resumes_answer = bool(self.body.get("continuation_token"))
        return resumes_answer or any(map(_is_tool_result, self.messages[self.index + 1 :]))

    def with_block(self, block: str) -> tuple[Json, Json]:
        """Return the request to send, and the request to record.

        The block follows the user's words, so that the provider's cached prefix includes them. It is recorded as a
        named system message, which the server keeps outside the conversation and joins to the user's in the context.
        """
        message = self._with_cache_breakpoint(self.messages[self.index])
        sent = self._replace(self._append(message, block))
        if isinstance(self.body[_LISTS[self.api]], str):
            sent["input"] = sent["input"][0]["content"]
        return sent, self._replace(message, {"role": "system", "name": _BLOCK_NAME, "content": block})

    def _replace(self, *messages: Json) -> Json:
        return self.body | {
            _LISTS[self.api]: [*self.messages[: self.index], *messages, *self.messages[self.index + 1 :]]
        }

    def _append(self, message: Json, block: str) -> Json:
        if self.api == "gemini":
            return message | {"parts": [*_parts(message), {"text": block}]}
        if self.api != "anthropic" and isinstance(message["content"], str):  # some compatible servers take no parts
            return message | {"content": f"{message['content']}\n{block}"}
        kind = "input_text" if self.api == "responses" else "text"
        return message | {"content": [*_parts(message), {"type": kind, "text": block}]}

    def _with_cache_breakpoint(self, message: Json) -> Json:
        """Anthropic's automatic breakpoint follows the block, which the next turn lacks. Add one before the block."""
        control = self.body.get("cache_control")
        if self.api != "anthropic" or not control or self.index != len(self.messages) - 1:
            return message
        if json.dumps(self.body).count('"cache_control":') >= _MAX_CACHE_BREAKPOINTS:
            return message
        *parts, last = _parts(message)
        return message | {"content": [*parts, {"cache_control": control} | last]}


def without_thinking(body: Json, count: int) -> Json | None:
    """Remove the thinking from the first messages, or return None if they have none.

    Anthropic refuses thinking once the text before it has changed.
    """
    messages = list(body["messages"])
    for index, message in enumerate(messages[:count]):
        parts = [part for part in _parts(message) if part.get("type") not in ("thinking", "redacted_thinking")]
        if 0 < len(parts) < len(_parts(message)):
            messages[index] = message | {"content": parts}
    return None if messages == body["messages"] else body | {"messages": messages}


def is_content(items: list[Any]) -> bool:
    """Report whether a list has the parts of one message, which an interaction takes in place of steps."""
    return bool(items) and all(isinstance(item, dict) and item.get("type") in CONTENT_TYPES for item in items)


def _parts(message: Json) -> list[Json]:
    content: Any = message.get("content") or message.get("parts") or []
    return [{"type": "text", "text": content}] if isinstance(content, str) else list(content)


def _text(message: Json) -> str:
    return "\n".join(part["text"] for part in _parts(message) if part.get("text"))


def without_blocks(text: str) -> str:
    first, *others = text.split(f"<{_BLOCK_NAME}>")
    return " ".join([first, *(other.rpartition(f"</{_BLOCK_NAME}>")[2] for other in others)])


def _is_from_user(api: Api, message: Json) -> bool:
    default_role = "user" if api == "gemini" else None
    is_user = message.get("role", default_role) == "user" or message.get("type") == "user_input"
    return is_user and not _is_tool_result(message)


def _is_tool_result(message: Json) -> bool:
    kind = str(message.get("type"))
    is_result_item = kind == "function_result" or kind.endswith("_output") and kind != "model_output"
    if message.get("role") in ("tool", "function") or is_result_item:
        return True
    return any(
        part.get("type") == "tool_result" or part.get("functionResponse") or part.get("function_response")
        for part in _parts(message)
    )


def previous_id(body: Json) -> str:
    """Return the id of the response or interaction that a request continues, or an empty string."""
    return str(body.get("previous_response_id") or body.get("previous_interaction_id") or "")
