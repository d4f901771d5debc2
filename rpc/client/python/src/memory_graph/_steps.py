"""Marks the calls of a run's steps as the application's own, once the run has ended.

To answer "Which cafe is good?", a node may ask a model "Is this review about a cafe? I just moved to Berlin". The user
has not moved. A prompt counts as hers only if it is in the conversation that gives the run's answer, or if it equals
her input to the run. Every other call is a step. The server has this rule for traces (datapath/recorded/steps.go), but
without spans it cannot see a run.
"""

import re
import threading
import uuid
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from . import _scope
from ._queue import Entry, Queue
from ._scope import Fields
from ._turn import Api, Turn, previous_id, without_blocks

_MAX_CALLS = 1000
_MAX_COMPARED_CHARS = 1 << 16
_MAX_LABEL_BYTES = 200
_PHRASE_CHARS = 10  # from this length on, two texts do not share letters by chance
_SENTENCE = re.compile(r"\S\s+\S+[.!](\s|$)|[。！।]")
# The members under which a run has its question or its answer, in descending precedence.
_QUESTION_MEMBERS = ("resume", "question", "query", "input", "message", "messages", "prompt", "text")
_ANSWER_MEMBERS = ("answer", "final_answer", "output", "response", "reply", "result", "message", "messages")
_REPLY_MEMBERS = ("content", "text", "arguments")
_APIS: dict[str, Api] = {"messages": "chat", "contents": "gemini", "input": "interactions"}


@dataclass
class _Call:
    """A recorded call. Its texts are reduced to their letters."""

    recorder: Queue
    ids: Fields
    prompt: str
    history: frozenset[int]  # hashes of the user messages of its conversation, with the prompt
    replies: list[str] = field(default_factory=list)
    is_label: bool = False  # it replied with a verdict, a title or a search query

    def wrote(self, returned: str) -> bool:
        """Report whether a reply contains the run's answer, or is a part of it."""

        def overlaps(reply: str) -> bool:
            shorter, longer = sorted((reply, returned), key=len)
            return shorter == longer or (len(shorter) >= _PHRASE_CHARS and shorter in longer)

        return bool(returned) and any(map(overlaps, self.replies))


class Steps:
    """The model calls of one outermost run. They are marked once it has ended and all of them are recorded."""

    def __init__(self, given: object) -> None:
        self._lock = threading.RLock()  # the garbage collector may finish an abandoned stream in any thread
        self._said = _user_texts(given)
        self._returned: str | None = None  # until the run ends
        self._pending = 0
        self._sessions: defaultdict[object, deque[_Call]] = defaultdict(partial(deque, maxlen=_MAX_CALLS))

    def follow(self, entry: Entry, recorder: Queue) -> Entry:
        """Return the entry of a finished call, with callbacks that note what it asked and answered."""
        with self._lock:
            if self._returned is not None:
                return entry
            self._pending += 1

        def build() -> Fields | None:
            call = entry.build()
            if call and not _id_of(call):  # a failed call has no id, but the mark must name one
                call["call_id"] = uuid.uuid4().hex
            return call

        def done(call: Fields, reply: Mapping[str, Any] | None) -> None:
            entry.done(call, reply)
            with self._lock, suppress(AttributeError, TypeError):  # a provider's SDK accepts malformed messages
                self._pending -= 1
                if reply is not None:
                    self._add(recorder, call, reply["session_id"])
            self._mark_if_complete()

        return replace(entry, build=build, done=done)

    def end(self, output: object) -> None:
        """`output` is the final state or answer, and None after a failure."""
        with self._lock:
            if not isinstance(output, str) and _member(output, _QUESTION_MEMBERS) is not None:
                self._said = [*_user_texts(output), *self._said]  # a resumed run has its question only in the state
            answer = output if isinstance(output, str) else _member(output, _ANSWER_MEMBERS)
            self._returned = _letters(_text_of(answer[-1] if isinstance(answer, list) and answer else answer))
        self._mark_if_complete()

    def _add(self, recorder: Queue, call: Fields, session_id: str) -> None:
        if _scope.is_applications(call):
            return
        body = call["input"]
        calls = self._sessions[call.get("session_key") or frozenset(call.get("session_metadata", {}).items())]
        turn = next((Turn.of(api, body) for member, api in _APIS.items() if member in body), None)
        texts = [_letters(text) for text in (turn.text(), *turn.earlier_texts())] if turn else []
        history = frozenset(map(hash, texts))
        continued = previous_id(body) or call.get("previous_call_id")
        if previous := next((earlier for earlier in calls if earlier.ids["call_id"] == continued), None):
            texts.append(previous.prompt)
            history |= previous.history
        replies = list(_replies(call.get("output")))
        ids = {"call_id": _id_of(call), "session_id": session_id}
        is_label = bool(replies) and all(map(_is_label, replies))
        calls.append(_Call(recorder, ids, texts[0] if texts else "", history, list(map(_letters, replies)), is_label))

    def _mark_if_complete(self) -> None:
        with self._lock:
            if self._returned is None or self._pending:
                return
            sessions = self._sessions.values()
            steps = [step for calls in sessions for step in _find_steps(list(calls), self._said, self._returned)]
            self._sessions.clear()
        for step in steps:
            report = step.ids | _scope.APPLICATION
            step.recorder._amend(f"the mark of step {step.ids['call_id']}", 0, report.copy, lambda: True)


def _find_steps(calls: list[_Call], said: list[str], returned: str) -> list[_Call]:
    """Return the calls whose prompt the user did not write. `said` has her messages, the question last."""

    def has_question(call: _Call) -> bool:
        return bool(said) and (said[-1] in call.prompt or hash(said[-1]) in call.history)

    # Find the call that gave the run's answer. Each test narrows the candidates, unless none of them passes it.
    answers = _prefer(calls, lambda call: call.wrote(returned))
    answers = _prefer(answers, lambda call: bool(returned) and returned in call.replies)
    answers = _prefer(answers, has_question)
    answer = _prefer(answers, lambda call: not call.is_label)[-1]

    user_prompts = {*map(hash, said), hash("")}
    is_unrelated = said and returned and not has_question(answer) and not answer.wrote(returned)
    if not (is_unrelated and answer.is_label):
        user_prompts |= answer.history
    keeps_question = any(has_question(call) and hash(call.prompt) in user_prompts for call in calls)
    if not keeps_question:  # a later step reworked the answer, so the first call with the question is the user's
        openings = (call for call in _prefer(calls, has_question) if not call.is_label)
        user_prompts |= next((call.history for call in openings), frozenset())
    return [call for call in calls if hash(call.prompt) not in user_prompts]


def _prefer(calls: list[_Call], meets: Callable[[_Call], bool]) -> list[_Call]:
    return list(filter(meets, calls)) or calls


def _id_of(call: Fields) -> str | None:
    output = call.get("output")
    of_output = output.get("id") or output.get("responseId") if isinstance(output, dict) else None
    return call.get("call_id") or of_output


def _letters(text: str) -> str:
    return "".join(filter(str.isalnum, without_blocks(text)[:_MAX_COMPARED_CHARS])).lower()


def _is_label(reply: str) -> bool:
    """Report whether a reply has the form of a verdict, a title or a search query."""
    return len(reply.encode(errors="replace")) <= _MAX_LABEL_BYTES and not _SENTENCE.search(reply)


def _replies(value: object) -> Iterator[str]:
    """Yield the texts and the arguments of tool calls in the body of any provider's response."""
    if isinstance(value, list):
        for element in value:
            yield from _replies(element)
    elif isinstance(value, dict):
        for name, member in value.items():
            if not isinstance(member, str):
                yield from _replies(member)
            elif member and name in _REPLY_MEMBERS:
                yield member


def _member(value: object, names: tuple[str, ...]) -> Any:
    """Return the first of some members that a dict or an object has, or None."""
    members = value if isinstance(value, Mapping) else getattr(value, "__dict__", None)
    if members is None:  # such as LangGraph's Command
        members = {name: getattr(value, name) for name in getattr(value, "__slots__", ()) if name in names}
    return next((members[name] for name in names if _is_set(members.get(name))), None)


def _is_set(value: object) -> bool:
    return len(value) > 0 if isinstance(value, str | list) else value is not None


def _user_texts(given: object) -> list[str]:
    """Return the letters of the user's messages in the input or the state of a run."""
    value = given if isinstance(given, str | list) else _member(given, _QUESTION_MEMBERS)
    if value is None and isinstance(given, Mapping):
        texts = [member for member in given.values() if isinstance(member, str) and member]
        value = texts[0] if len(texts) == 1 else None
    messages = value if isinstance(value, list) else [value]
    return [text for message in filter(_is_from_user, messages) if (text := _letters(_text_of(message)))]


def _is_from_user(message: object) -> bool:
    role = message[0] if isinstance(message, tuple) and message else _member(message, ("role", "type"))
    return isinstance(message, str) or (isinstance(role, str) and role in ("user", "human"))


def _text_of(message: object) -> str:
    """Return the text of a string, a pair of a role and a content, a message or a list of parts."""
    if message is None or isinstance(message, str):
        return message or ""
    if isinstance(message, list):
        return "\n".join(map(_text_of, message))
    return _text_of(message[-1] if isinstance(message, tuple) and message else _member(message, ("content", "text")))
