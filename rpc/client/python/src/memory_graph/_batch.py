"""Takes the first entries of a recorder's queue, and sends them in one request."""

import inspect
from contextlib import suppress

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
        # It shrinks after a failure, because a proxy or a deadline may not allow a full batch.
        self.limit = MAX_CALLS

    def take(self, client: Client, entries: list[Entry]) -> list[Fields]:
        """Return the fields of the first entries, as far as they can be sent together."""
        overridden = getattr(client.record_call, "__func__", None) is not _RECORD_CALL  # it must see every call
        if overridden:
            return []
        calls, size = [], 0
        with suppress(Exception):  # the recorder reports a failed build when that entry is the first
            for entry in entries:
                size += entry.size
                if size > MAX_BYTES or entry.has_expired() or not entry.ready() or entry.fields is None:
                    break
                calls.append(entry.fields)
        return calls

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
