"""Export and erasure, which take several calls. They do no I/O, so both clients share them."""

import base64
import time
from collections.abc import Generator
from dataclasses import replace
from typing import Any

from . import _json
from ._calls import _list, _post
from ._errors import DeadlineExceeded, FailedPrecondition
from ._retry import MAX_PAUSE_SECONDS, Request
from .types import Erasure, Export, Json

# It yields a request, and is sent the reply or the messages of a stream; or it yields the seconds of a pause.
type Steps[T] = Generator[Request | float, Any, T]

_SELECTORS = ("user", "metadata_key", "session_ids", "session_keys")
_RESTORE_SECONDS = 300.0
_FIRST_PAUSE_SECONDS = 0.05


def export(fields: Json, include_archives: bool, omit_archives: bool, omit_shared: bool) -> Steps[Export]:
    if not any(map(fields.get, _SELECTORS)):  # a missing user must not get everyone's data
        raise ValueError(f"export needs one of {', '.join(_SELECTORS)}; for the whole graph, stream /v1/export")
    if include_archives and omit_archives:
        raise ValueError("export takes include_archives or omit_archives, not both")
    lists: Json = {name: _list(fields[name]) for name in ("session_ids", "session_keys") if fields.get(name)}
    request = replace(_post("/v1/export", **fields | lists), streams=True)
    result = _join((yield request))
    if result["sessions_archived"] and include_archives:
        yield from _restore(result["nodes"])
        result = _join((yield request))
    if result["sessions_archived"] and not omit_archives:
        remedy = "repeat it" if include_archives else "pass include_archives=True, or accept it with omit_archives=True"
        raise FailedPrecondition(f"the export is incomplete, because sessions are archived: {remedy}")
    if result["shared_session_ids"] and not omit_shared:
        raise FailedPrecondition(
            f"the export lacks the sessions with several users, {', '.join(result['shared_session_ids'])}: "
            "accept it with omit_shared=True, and add the person's own messages from them"
        )
    return result


def _join(messages: list[Json]) -> Export:
    last = messages[-1] if messages else {}
    return {
        "nodes": [node for message in messages for node in message.get("nodes", ())],
        "edges": [edge for message in messages for edge in message.get("edges", ())],
        "sessions_archived": int(last.get("sessions_archived", 0)),
        "sessions_unmatched": int(last.get("sessions_unmatched", 0)),
        "shared_session_ids": [shared for message in messages for shared in message.get("shared_session_ids", ())],
    }


def _restore(nodes: list[Json]) -> Steps[None]:
    ids = [node["id"] for node in nodes if node.get("session", {}).get("metadata", {}).get("archive_id")]
    for _ in range(2):  # an edge between two archived sessions is left out until both are back
        again = []
        for session_id in ids:
            path = f"/v1/sessions/{_json.segment('session_id', session_id)}/restore"
            restored = yield Request("POST", path, {}, min_timeout=_RESTORE_SECONDS)
            if int(restored.get("edges_left_out", 0)):
                again.append(session_id)
        ids = again


def erase(fields: Json, wait: bool, wait_timeout: float) -> Steps[Erasure]:
    if not wait_timeout > 0:
        raise ValueError("wait_timeout must be positive")
    deadline, pause = time.monotonic() + wait_timeout, _FIRST_PAUSE_SECONDS
    erasure = _erasure((yield _post("/v1/erasures", **fields)))
    while wait and not erasure.get("finished_at"):
        if time.monotonic() >= deadline:
            raise _unfinished(erasure)
        yield pause
        pause = min(pause * 2, MAX_PAUSE_SECONDS)
        erasure = yield from get_erasure(erasure["erasure_id"])
    return erasure


def get_erasure(erasure_id: str) -> Steps[Erasure]:
    return _erasure((yield Request("GET", f"/v1/erasures/{_json.segment('erasure_id', erasure_id)}")))


def _erasure(reply: Json) -> Erasure:
    erasure: Erasure = _json.decode(Erasure, reply)
    erasure["receipt"] = base64.b64decode(reply.get("receipt", "")).decode()
    return erasure


def _unfinished(erasure: Erasure) -> DeadlineExceeded:
    cause = erasure["problem"] or f"it is {erasure['state']}"
    error = DeadlineExceeded(f"erasure {erasure['erasure_id']} goes on after wait_timeout: {cause}")
    error.metadata["erasure_id"] = erasure["erasure_id"]
    return error
