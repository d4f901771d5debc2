"""Takes the first entries of a recorder's queue, and sends them in one request."""

import inspect
from collections import deque
from contextlib import suppress
from itertools import islice

from ._client import Client
from ._continuation import Continuations, Conversation
from ._queue import Entry
from ._scope import Fields
from .types import RecordedCall

MAX_CALLS = 100
MAX_BYTES = 4 << 20
_RECORD_CALL = inspect.getattr_static(Client, "record_call")


class Batcher:
    """Only the recorder's thread uses it."""

    def __init__(self, continuations: Continuations) -> None:
        self._continuations = continuations
        # The fields of the first entries of the queue. Building an entry again would give it other ids.
        self.built: deque[Fields] = deque()
        # It shrinks after a failure, because a proxy or a deadline may not allow a full batch.
        self.limit = MAX_CALLS

    def take(self, client: Client, entries: list[Entry]) -> list[Fields]:
        """Return the fields of the first entries, as far as they can be sent together."""
        overridden = getattr(client.record_call, "__func__", None) is not _RECORD_CALL  # it must see every call
        if overridden:
            return []
        count = size = 0
        for entry in entries:
            size += entry.size
            if size > MAX_BYTES or count == len(self.built) and not self._build(entry):
                break
            count += 1
        return list(islice(self.built, count))

    def _build(self, entry: Entry) -> bool:
        with suppress(Exception):  # the recorder reports it when the entry is the first
            if entry.ready() and (call := entry.build()) is not None:
                self.built.append(call)
                return True
        return False

    def send(self, client: Client, calls: list[Fields]) -> list[RecordedCall]:
        """Return the replies to the calls before the first one that is refused. The others are not stored."""
        grown = min(self.limit + self.limit // 4 + 1, MAX_CALLS)
        self.limit = max(len(calls) // 2, 2)  # unless every call succeeds
        conversations = [Conversation.of(call) for call in calls]
        bodies = []
        for call, conversation in zip(calls, conversations, strict=True):
            shortened = self._continuations.shorten(conversation) if conversation else None
            bodies.append(inspect.unwrap(_RECORD_CALL)(client, **(shortened or call)).body)
        results = client.request("POST", "/v1/calls:batch", calls=bodies, stop_on_error=True)["results"]
        replies = []
        for conversation, result in zip(conversations, results, strict=False):
            if not result.get("call"):
                break
            replies.append(result["call"])
            if conversation:
                self._continuations.remember(conversation, result["call"].get("continuation_token"))
        if len(replies) == len(calls):
            self.limit = grown
        return replies
