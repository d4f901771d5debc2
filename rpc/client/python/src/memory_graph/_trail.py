"""The documents, model calls and tool runs that a run has seen so far."""

import asyncio
import json
import threading
import time
from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from . import _scope
from ._queue import Entry, Queue
from ._scope import Fields

SOURCE_WAIT_SECONDS = 5.0
_POLL_SECONDS = 0.01
_MAX_DOCUMENTS, _MAX_DOCUMENT_CHARS = 1000, 2 << 20
_MAX_TOOL_CALLS = 10_000
_MAX_TEXT_CHARS = 1 << 20


@dataclass
class Receipt:
    """A call in the queue of a recorder. Once it is `done`, `node_ids` has its prompt and response, if it is stored."""

    recorder: Queue
    done: threading.Event = field(default_factory=threading.Event)
    node_ids: list[str] = field(default_factory=list)

    def hurry(self) -> float:
        """Wake the recorder, and return the seconds for which its reply is worth waiting."""
        self.recorder.flush(0)
        return 0 if self.recorder._failing else SOURCE_WAIT_SECONDS


class Trail:
    """What one run has retrieved and recorded for one session."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._documents: OrderedDict[int, Fields] = OrderedDict()
        self._chars = 0
        self.last: Receipt | None = None
        # For each id in a recorded output, the fields that name its call. Only recorders' threads use it.
        self._calls: OrderedDict[str, Fields] = OrderedDict()

    def retrieved(self, result: Any) -> None:
        """Keep a result of a retriever or a tool if it consists of documents. The oldest ones make way."""
        documents = _documents_in(result)
        with self._lock:
            for document in documents:
                key = hash((document.get("id"), document.get("source"), document["text"]))
                self._chars += 0 if key in self._documents else len(document["text"])
                self._documents[key] = document
            while len(self._documents) > _MAX_DOCUMENTS or self._chars > _MAX_DOCUMENT_CHARS:
                self._chars -= len(self._documents.popitem(last=False)[1]["text"])

    def documents(self) -> list[Fields]:
        with self._lock:
            return list(self._documents.values())

    def follow(self, entry: Entry, recorder: Queue) -> Entry:
        """Make a call the latest, and return its entry with a callback that notes what became of it."""
        self.last = Receipt(recorder)
        return replace(entry, done=partial(self._recorded, self.last))

    def _recorded(self, receipt: Receipt, call: Fields, reply: Mapping[str, Any] | None) -> None:
        if reply is not None:
            receipt.node_ids = [node for node in (reply["response_id"], reply["prompt_id"]) if node]
            output = call.get("output")
            if isinstance(output, dict) and (call_id := output.get("id") or output.get("responseId")):
                self._calls |= dict.fromkeys(_ids_in(output), {"call_id": call_id, "session_id": reply["session_id"]})
            while len(self._calls) > _MAX_TOOL_CALLS:
                self._calls.popitem(last=False)
        receipt.done.set()

    def tool_ran(self, tool_call_id: str, start: float | None, text: str | None, failed: bool) -> Fields:
        """Report a tool's run, which ends now, as a second report of the call that asked for it. Return the run."""
        text = text and text[:_MAX_TEXT_CHARS].encode(errors="replace").decode()
        execution: Fields = {"tool_call_id": tool_call_id, "failed": failed, "error" if failed else "result": text}
        times = {"start_time": start, "end_time": max(time.time(), start)} if start else {}
        execution |= {name: datetime.fromtimestamp(value, UTC) for name, value in times.items()}

        def build() -> Fields | None:
            call = self._calls.pop(tool_call_id, None)
            return call and call | {"tool_executions": [execution]}

        if last := self.last:
            last.recorder._amend(f"the run of tool call {tool_call_id}", len(text or ""), build, last.done.is_set)
        return execution

    def sources(self) -> list[str]:
        """Return the nodes of the latest call. It waits briefly if that call is still in the queue."""
        receipt = self.last
        if receipt is None:
            return []
        receipt.done.wait(receipt.hurry())
        return receipt.node_ids

    async def asources(self) -> list[str]:
        receipt = self.last
        if receipt is None:
            return []
        deadline = time.monotonic() + receipt.hurry()
        while not receipt.done.is_set() and time.monotonic() < deadline:
            await asyncio.sleep(_POLL_SECONDS)
        return receipt.node_ids


def _ids_in(value: Any) -> list[str]:
    if isinstance(value, list):
        return [found for item in value for found in _ids_in(item)]
    if not isinstance(value, dict):
        return []
    own = [value[name] for name in ("id", "call_id") if isinstance(value.get(name), str)]
    return own + _ids_in([member for member in value.values() if isinstance(member, dict | list)])


def _documents_in(result: Any) -> list[Fields]:
    if isinstance(result, str) and result.startswith(("[", "{")) and len(result) <= _MAX_DOCUMENT_CHARS:
        try:
            result = json.loads(result)
        except ValueError:
            return []
    if isinstance(result, Mapping):
        result = result.get("documents") or result.get("results") or result
    documents = []
    for item in result if isinstance(result, list | tuple) else [result]:
        if (document := _scope.as_document(item)) is None:
            return []
        if document["text"]:
            documents.append(document)
    return documents
