"""Managed prompts, and the cache that keeps them available while the server is down. It does no I/O."""

import copy
import json
import logging
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any, Literal, NamedTuple

from . import _json, _variables, types
from ._errors import InvalidArgument, MemoryGraphError, NotFound
from ._retry import Request

Content = str | Sequence[Mapping[str, Any]]
Consistency = Literal["linearizable", "bounded", "local"]
MAX_CACHED = 1000
FETCH_SECONDS = 2.0  # if a cached version or a fallback can be served instead
_VARIABLE = re.compile(r"\{\{ *([^{}\s]{1,64}) *\}\}")
_log = logging.getLogger("memory_graph")


@dataclass(frozen=True)
class Prompt:
    """One version of a prompt. `session(prompt=...)` and `record_call(prompt=...)` link calls to it."""

    name: str
    version: int
    """0 for a fallback."""
    content: Content
    config: Any = field(default_factory=dict)
    labels: Sequence[str] = ()
    tags: Sequence[str] = ()
    variables: Sequence[str] = ()

    @property
    def is_fallback(self) -> bool:
        return self.version == 0

    def compile(self, /, **values: Any) -> Any:
        """Return the text, or the list of messages, with the variables and placeholders replaced.

        A placeholder takes a list of messages. Values are not searched for variables. A missing one raises ValueError.
        """
        self._require(self.variables, values)
        if isinstance(self.content, str):
            return self._substitute(self.content, values)
        messages: list[Any] = []
        for message in self.content:
            if message.get("type") != "placeholder":
                messages.append(self._substitute(message, values))
                continue
            self._require([message["name"]], values)
            if not isinstance(inserted := values[message["name"]], list | tuple):
                raise TypeError(f"prompt {self.name!r}: the placeholder {message['name']} takes a list of messages")
            messages += inserted
        return messages

    def _require(self, names: Sequence[str], values: Mapping[str, Any]) -> None:
        if missing := [name for name in names if name not in values]:
            raise ValueError(f"prompt {self.name!r} version {self.version} needs a value for {', '.join(missing)}")

    def _substitute(self, part: Any, values: Mapping[str, Any]) -> Any:
        if isinstance(part, str):
            used = {name: _text(values[name]) for name in _VARIABLE.findall(part) if name in values}
            text = _VARIABLE.sub(lambda match: used.get(match[1], match[0]), part)
            if len(used) > 1:
                _variables.remember(self.name, self.version, text, used)
            return text
        if isinstance(part, Mapping):
            return {name: self._substitute(item, values) for name, item in part.items()}
        return [self._substitute(item, values) for item in part] if isinstance(part, list) else part


def _text(value: Any) -> str:
    if isinstance(value, dict | list | bool):
        return _json.encode(value).decode()
    return "" if value is None else str(value)


def template_of(prompt: Prompt) -> dict[str, str] | None:
    """Return the field of RecordCall that links a call to a prompt."""
    return None if prompt.is_fallback else {"name": prompt.name, "version": str(prompt.version)}


class Query(NamedTuple):
    """The key of the cache. It has the consistency, so that a stale reply is served only to callers who accept one."""

    name: str
    version: int | None
    label: str | None
    consistency: Consistency | None


@dataclass
class _Entry:
    prompt: Prompt | None = None
    # When the last fetch ended. None makes the next reader wait for a fetch.
    checked: float | None = None
    refreshing_until: float = 0.0


class Cache:
    """It needs no lock: at worst, two threads fetch the same prompt."""

    def __init__(self) -> None:
        self._entries: dict[Query, _Entry] = {}

    def entry(self, key: Query) -> _Entry:
        if key.version is None and key.label is None:
            key = key._replace(label="production")
        if key not in self._entries and len(self._entries) >= MAX_CACHED:
            self._entries.pop(min(self._entries.copy().items(), key=lambda item: item[1].checked or 0)[0], None)
        return self._entries.setdefault(key, _Entry())

    def invalidate(self) -> None:
        """Replace all entries, as any may include a changed prompt, so that an earlier fetch cannot store its reply."""
        for key, entry in self._entries.copy().items():
            self._entries[key] = _Entry(entry.prompt)


class Lookup:
    """One get_prompt. The client fetches now if `waits` is set, and in the background if `refreshes` is."""

    def __init__(self, cache: Cache, query: Query, ttl: float, fallback: Content | None) -> None:
        name = query.name
        entry = cache.entry(query)
        now = time.monotonic()
        self._entry, self._name, self._prompt = entry, name, entry.prompt
        self._fallback = None if fallback is None else Prompt(name, 0, fallback)
        params = {"name": name, "version": query.version, "label": query.label, "resolve": True}
        self.request = Request("GET", "/v1/prompt", params=params, consistency=query.consistency)
        can_serve = bool(self._prompt or self._fallback)
        if can_serve:
            self.request = replace(self.request, max_timeout=FETCH_SECONDS)
        self.waits = not can_serve or entry.checked is None or ttl <= 0
        self.refreshes = not self.waits and now >= max((entry.checked or 0) + ttl, entry.refreshing_until)
        if self.refreshes:
            entry.refreshing_until = now + FETCH_SECONDS

    def store(self, reply: types.PromptVersion) -> None:
        content = json.loads(reply["text"]) if reply["type"] == "chat" else reply["text"]
        config = json.loads(reply["config_json"] or "{}")
        prompt = Prompt(
            reply["name"], reply["version"], content, config, reply["labels"], reply["tags"], reply["variables"]
        )
        self._entry.prompt = prompt
        if self.waits:
            self._prompt = prompt

    @contextmanager
    def fetching(self) -> Iterator[None]:
        """Log the failure of a fetch, or raise it if the caller waits and nothing else can be served."""
        try:
            yield
        except MemoryGraphError as error:
            if isinstance(error, NotFound):
                self._entry.prompt = None
                self._prompt = None if self.waits else self._prompt
            if self.waits and (isinstance(error, InvalidArgument) or not (self._prompt or self._fallback)):
                raise
            _log.warning("cannot fetch the prompt %r: %s", self._name, error)
        self._entry.checked, self._entry.refreshing_until = time.monotonic(), 0.0

    def result(self) -> Prompt:
        """Return a copy, so that a caller who changes the config does not change the cache."""
        prompt = self._prompt or self._fallback
        assert prompt is not None  # or `fetching` has raised
        return copy.deepcopy(prompt)
