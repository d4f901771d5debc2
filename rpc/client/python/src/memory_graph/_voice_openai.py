"""Reads the events of OpenAI's Realtime API. Its items have the form of those of the Responses API."""

import time
from collections import deque
from typing import Any, NamedTuple

from . import _scope
from ._voice import Connection, Item, Response
from .types import Json

_SETTINGS = ("model", "instructions", "tools", "tool_choice", "max_output_tokens", "reasoning")
_MAX_REQUESTS = 100  # that the server has not yet answered
_INCOMPLETE = {"max_output_tokens": "length"}


class _Request(NamedTuple):
    """A `response.create` that the server has not yet answered."""

    event_id: str | None
    settings: Json
    sent_at: float


def _message(item: Json) -> Json:
    """Return an item without its audio, and without what changes while it is in the conversation."""
    message = {name: value for name, value in item.items() if name not in ("id", "object", "status")}
    if isinstance(parts := item.get("content"), list):
        message["content"] = [{k: v for k, v in part.items() if k != "audio" and v is not None} for part in parts]
    return message


class Realtime(Connection):
    messages_member = "input"
    wait_seconds = 10.0  # an event reports even a failed transcription, so this is rarely reached

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._session: Json = {}
        self._requests: deque[_Request] = deque(maxlen=_MAX_REQUESTS)

    def request(self) -> Json | None:
        return None if self._session.get("type") == "transcription" else self._settings(self._session)

    def _settings(self, given: Json) -> Json:
        settings = {name: given[name] for name in _SETTINGS if given.get(name) is not None}
        if settings.get("max_output_tokens") == "inf":
            del settings["max_output_tokens"]
        return settings

    def _transcription(self) -> Json | None:
        of_input = (self._session.get("audio") or {}).get("input") or {}
        return of_input.get("transcription") or self._session.get("input_audio_transcription")

    def on_sent(self, event: Json) -> None:
        if event.get("type") == "response.create":
            self._requests.append(_Request(event.get("event_id"), event.get("response") or {}, time.time()))

    def on_received(self, event: Json) -> None:
        match event.get("type"):
            case "session.created" | "session.updated":
                self._session = event["session"]
            case "conversation.item.added" | "conversation.item.created":
                self._insert(event["item"], event.get("previous_item_id"))
            case "conversation.item.deleted":
                self.items.pop(event["item_id"], None)
            case "conversation.item.input_audio_transcription.completed":
                self._transcribed(event)
            case "conversation.item.input_audio_transcription.failed" if event["item_id"] in self.items:
                self.items[event["item_id"]].awaited = False
            case "response.created":
                self._created(event["response"])
            case "response.output_item.done" | "conversation.item.done" if event["item"].get("role") != "user":
                self._update(self.open.get(event.get("response_id", "")), event["item"])
            case "response.done":
                self._done(event["response"])
            case "error":
                self._refused(event["error"])
            case str(kind) if kind.endswith(".delta") and event.get("response_id") in self.open:
                self._delta(self.open[event["response_id"]], kind, event)

    def _insert(self, item: Json, previous: str | None) -> None:
        if item["id"] in self.items:
            return
        message = _message(item)
        parts = message.get("content") or []
        lacks_transcript = any(part.get("type") == "input_audio" and "transcript" not in part for part in parts)
        last = next(reversed(self.items), None)
        self.add(Item(message, awaited=lacks_transcript and bool(self._transcription())), item["id"])
        if previous != last and (previous == "root" or previous in self.items):  # it belongs before the end
            names = list(self.items)
            names.insert(0 if previous == "root" else names.index(previous) + 1, names.pop())
            self.items = {name: self.items[name] for name in names}

    def _transcribed(self, event: Json) -> None:
        if item := self.items.get(event["item_id"]):
            parts = list(item.message.get("content") or [])
            index = event.get("content_index", 0)
            parts[index : index + 1] = [{"type": "input_audio", "transcript": event["transcript"]}]
            item.set(item.message | {"content": parts})
            item.awaited = False
        # If the connection gives responses, the transcript is already stored as the input of one.
        output = {"usage": event.get("usage"), "text": event["transcript"] if self.request() is None else None}
        if output := {name: value for name, value in output.items() if value}:
            model = (self._transcription() or {}).get("model")
            self.bill(operation="transcription", input={"model": model}, output=output)

    def _take_request(self, created: Json) -> tuple[Json, float | None]:
        """Return the settings and the time of a response's request. One that the end of speech caused has none."""
        for request in self._requests:
            asked = request.settings
            has_other_conversation = asked.get("conversation") == "none" and created.get("conversation_id")
            has_same_metadata = (asked.get("metadata") or None) == (created.get("metadata") or None)
            if has_same_metadata and not has_other_conversation:
                self._requests.remove(request)
                return asked, request.sent_at
        return {}, None

    def _refused(self, error: Json) -> None:
        """Forget a request that gets no response, so that the next response does not take its settings."""
        is_of_response = error.get("code") == "conversation_already_has_active_response"
        is_of_response |= str(error.get("param")).startswith("response")
        event_id = error.get("event_id")
        for request in self._requests:
            is_refused = request.event_id == event_id if event_id else is_of_response
            if is_refused:
                self._requests.remove(request)
                return

    def _created(self, created: Json) -> Response:
        asked, start = self._take_request(created)
        response = self.begin(created["id"], start)
        response.request |= self._settings(asked)
        if prompt := asked.get("prompt") or self._session.get("prompt"):
            response.fields["parameters"] = {"prompt": prompt}
        if asked.get("input") is not None:
            response.input = [self._given(item) for item in asked["input"]]
        if asked.get("conversation") == "none":  # such as a classification, which the user does not hear
            response.fields |= _scope.APPLICATION
        return response

    def _given(self, item: Json) -> Item:
        if item.get("type") == "item_reference":
            return self.items.get(item["id"]) or Item(item)
        return Item(_message(item))

    def _update(self, response: Response | None, item: Json) -> None:
        message = _message(item)
        if response:
            response.output[item["id"]] = Item(message)
        if item["id"] in self.items:
            self.items[item["id"]].set(message)

    def _delta(self, response: Response, kind: str, event: Json) -> None:
        """Keep the words so far, in case the connection ends. A spoken response counts from its first audio."""
        is_transcript = kind.endswith("transcript.delta")
        if not is_transcript:
            response.first_token = response.first_token or time.time()
        if is_transcript or kind.endswith("text.delta"):
            part, member = ("output_audio", "transcript") if is_transcript else ("output_text", "text")
            before = response.output.get(event["item_id"])
            words = (before.message["content"][0].get(member, "") if before else "") + event["delta"]
            message = {"type": "message", "role": "assistant", "content": [{"type": part, member: words}]}
            response.output[event["item_id"]] = Item(message)

    def _done(self, done: Json) -> None:
        response = self.open.get(done["id"]) or self._created(done)
        output = done.get("output") or []
        if output:
            response.output.clear()
        for item in output:
            self._update(response, item)
        response.fields["usage"] = done.get("usage")
        details = done.get("status_details") or {}
        match done.get("status"):
            case "failed":
                error = details.get("error") or {}
                self.finish(done["id"], "error", error.get("message") or error.get("code") or "the response failed")
            case "cancelled":
                self.finish(done["id"], "cancelled")
            case "incomplete":
                reason = details.get("reason") or "incomplete"
                self.finish(done["id"], _INCOMPLETE.get(reason, reason))
            case _:
                calls_tool = any(item.get("type") == "function_call" for item in output)
                self.finish(done["id"], "tool_calls" if calls_tool else "stop")
