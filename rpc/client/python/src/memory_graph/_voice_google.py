"""Reads the messages of Google's Live API, which have no ids and no fixed order.

A response begins with the model's first output, and ends with its turn or with the results of its tool calls.
A piece of the user's transcript continues her last speech until that is finished or answered. If a turn ends before
any of her words have arrived, those of the next `wait_seconds` belong to it.
"""

import re
import time
import uuid
from typing import Any

from ._voice import Connection, Item, Response
from .types import Json


def _camel(members: Json | None) -> Json:
    """The Python SDK sends some names in snake case."""
    return {re.sub(r"_(\w)", lambda m: m[1].upper(), name): value for name, value in (members or {}).items()}


def _is_stream(part: Json) -> bool:
    """Report whether a part is audio or video, which is not stored."""
    return str(_camel(_camel(part).get("inlineData")).get("mimeType")).startswith(("audio/", "video/"))


class Live(Connection):
    messages_member = "contents"
    wait_seconds = 2.0  # with a longer wait, the user's next question would count as a late transcript

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._setup: Json = {}
        self._speech: Item | None = None
        self._interrupted = False
        # These three describe the input since the last response began.
        self._has_audio = False
        self._has_message = False  # a text, a transcript or the result of a tool
        self._asked_at: float | None = None  # its end, from which the first token is timed

    def request(self) -> Json:
        settings: Json = {name: self._setup[name] for name in ("systemInstruction", "tools") if name in self._setup}
        settings["generationConfig"] = _camel(self._setup.get("generationConfig"))
        settings["generationConfig"].pop("speechConfig", None)  # it may have a sample of a voice
        return {"model": self._setup.get("model", "").rpartition("/")[2], **settings}

    def on_sent(self, event: Json) -> None:
        kind, body = next(iter(_camel(event).items()))
        body = _camel(body)
        match kind:
            case "setup":
                self._setup = body
            case "contextUpdate":
                self._setup |= {name: v.get("tools", []) if name == "tools" else v for name, v in body.items()}
            case "clientContent":
                for turn in body.get("turns") or []:
                    parts = [{"type": "input_audio"} if _is_stream(p) else p for p in turn.get("parts") or []]
                    self.add(Item({"role": turn.get("role") or "user", "parts": parts}))
                if body.get("turnComplete"):
                    self._note_request()
            case "realtimeInput" if "text" in body:
                self.add(Item({"role": "user", "parts": [{"text": body["text"]}]}))
                self._note_request()
            case "realtimeInput":
                self._has_audio |= "audio" in body or "mediaChunks" in body
                if "activityEnd" in body or "audioStreamEnd" in body:
                    self._asked_at = time.time()
            case "toolResponse":
                self._end_response()
                self.add(Item({"role": "tool", "parts": [{"functionResponse": r} for r in body["functionResponses"]]}))
                self._note_request()

    def _note_request(self) -> None:
        self._has_message = True
        self._asked_at = time.time()

    def on_received(self, event: Json) -> None:
        content = event.get("serverContent") or {}
        if "ACTIVITY_END" in (event.get("voiceActivity") or {}).values():
            self._asked_at = time.time()
        if heard := content.get("inputTranscription"):
            self._add_transcript(heard)
        for part in (content.get("modelTurn") or {}).get("parts") or []:
            self._add_output({"type": "output_audio", "transcript": ""} if _is_stream(part) else part)
        if words := (content.get("outputTranscription") or {}).get("text"):
            self._add_output({"type": "output_audio", "transcript": words})
        for call in (event.get("toolCall") or {}).get("functionCalls") or []:
            self._add_output({"functionCall": call})
        if usage := event.get("usageMetadata"):
            self._add_usage(usage)
        if content.get("interrupted") and self.open:
            self._interrupted = True
            if self._speech and not self._has_message:  # her next words are the interruption
                self._speech.awaited = False
        if content.get("turnComplete"):
            self._complete_turn(content)

    def _add_transcript(self, transcription: Json) -> None:
        if words := transcription.get("text"):
            if self._speech is None or not self._speech.awaited:
                self._speech = self._add_speech()
                self._has_message = True
            before = self._speech.message["parts"][0].get("transcript", "")
            self._speech.set({"role": "user", "parts": [{"type": "input_audio", "transcript": before + words}]})
            if self._has_message:
                self._asked_at = time.time()
        if self._speech and transcription.get("finished"):
            self._speech.awaited = False

    def _add_speech(self) -> Item:
        if self._speech:
            self._speech.awaited = False
        return self.add(Item({"role": "user", "parts": [{"type": "input_audio"}]}, awaited=True))

    def _current_response(self) -> Response:
        if self.open:
            return next(iter(self.open.values()))
        if self._has_audio and not self._has_message:
            self._speech = self._add_speech()
            self._speech.awaited = "inputAudioTranscription" in self._setup
        response = self.begin(uuid.uuid4().hex, self._asked_at)
        response.output[""] = self.add(Item({"role": "model", "parts": []}))
        response.awaits_usage = True
        response.is_timed = self._asked_at is not None
        self._has_audio = False
        self._has_message = False
        self._interrupted = False
        self._asked_at = None
        return response

    def _add_output(self, part: Json) -> None:
        response = self._current_response()
        response.end = time.time()  # the turn ends only when its audio has been played
        if not part.get("transcript") and not part.get("thought"):
            response.first_token = response.first_token or response.end
        item = response.output[""]
        parts = list(item.message["parts"])
        member = "transcript" if "transcript" in part else "text"
        last = parts[-1] if parts else {}
        continues_last = member in part and member in last and part.get("thought") == last.get("thought")
        if continues_last:
            part = part | {member: parts.pop()[member] + part[member]}
        item.set({"role": "model", "parts": [*parts, part]})

    def _add_usage(self, usage: Json) -> None:
        uncounted = [response for response in self.waiting if response.awaits_usage]
        if response := next(iter([*self.open.values(), *reversed(uncounted)]), None):
            response.fields["usage"] = usage
            response.awaits_usage = False
        else:  # the model has listened, and said nothing
            self.bill(model=self.request()["model"], input=[], output="", usage=usage)

    def _complete_turn(self, content: Json) -> None:
        answers_speech = self.open and not self._has_message
        if answers_speech and self._speech and "transcript" in self._speech.message["parts"][0]:
            self._speech.awaited = False
        self._end_response()
        if content.get("interactionStatus") == "IN_PROGRESS":  # the model goes on by itself
            self._note_request()

    def _end_response(self) -> None:
        for name, response in list(self.open.items()):
            calls_tool = any("functionCall" in part for part in response.output[""].message["parts"])
            reason = "tool_calls" if calls_tool else "stop"
            self.finish(name, "cancelled" if self._interrupted else reason)
