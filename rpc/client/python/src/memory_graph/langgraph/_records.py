"""Sends and fetches the records of CheckpointService, and only those of their blobs that the other side lacks."""

import json
import threading
import zlib
from base64 import b64decode
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from .._calls import _post
from .._errors import FailedPrecondition
from .._pages import Cursor
from ..types import Json
from ._blobs import Blob, Prefix, Rope, Splitter, join, reachable
from ._combine import PUT
from ._io import Operation, batches
from ._runs import Run

MAX_RECORD_BYTES = 256 << 20
_FORMAT = b"\x01"
_PUT_ATTEMPTS = 4
_MAX_THREADS = 10_000


class Part(NamedTuple):
    """A serialized value of a record."""

    label: Any
    type: str
    size: int
    rope: Rope
    prefix: Prefix | None


class Known:
    """What this process has seen of a thread on the server. A prune or an erasure elsewhere makes it outdated."""

    def __init__(self) -> None:
        self.blobs: dict[bytes, Blob] = {}
        self.size = 0
        # By namespace: the checkpoint that was put last, and the version and part of each of its channels.
        self.last: dict[str, tuple[str, dict[str, tuple[Any, Part]]]] = {}


class Cache:
    """The most recently used threads, up to `limit` bytes of blobs."""

    def __init__(self, limit: int) -> None:
        self._limit, self._size = limit, 0
        self._lock = threading.Lock()
        self._threads: OrderedDict[str, Known] = OrderedDict()

    def of(self, thread: str) -> Known:
        with self._lock:
            known = self._threads.setdefault(thread, Known())
            self._threads.move_to_end(thread)
            self._evict()
            return known

    def add(self, thread: str, known: Known, blobs: Mapping[bytes, Blob]) -> None:
        with self._lock:
            size = sum(blob.size for digest, blob in blobs.items() if digest not in known.blobs)
            known.blobs.update(blobs)
            known.size += size
            if self._threads.get(thread) is known:
                self._size += size
                self._evict()

    def drop(self, thread: str) -> None:
        with self._lock:
            self._size -= self._threads.pop(thread, Known()).size

    def _evict(self) -> None:
        while self._threads and (self._size > self._limit or len(self._threads) > _MAX_THREADS):
            self._size -= self._threads.popitem(last=False)[1].size


def is_missing(error: FailedPrecondition) -> bool:
    return error.reason == "BLOB_MISSING"


def encode(splitter: Splitter, parts: Sequence[Part]) -> Json:
    """Return `data` and `refs` of a record. Its content is a line of JSON that lists the parts, then their bytes."""
    header = json.dumps([part[:3] for part in parts], separators=(",", ":")).encode() + b"\n"
    if (size := len(header) + sum(part.size for part in parts)) > MAX_RECORD_BYTES:
        raise ValueError(f"a checkpoint or the writes of a task take {size} bytes, at most {MAX_RECORD_BYTES}")
    root = splitter.root([(header, b""), *(entry for part in parts for entry in part.rope)])
    return {"data": _FORMAT + zlib.compress(root.data, level=1, wbits=-15), "refs": root.refs}


def _decode(record: Json, blobs: Mapping[bytes, Blob]) -> list[tuple[Any, tuple[str, bytes]]]:
    data = b64decode(record["data"])
    if data[:1] != _FORMAT:
        raise ValueError(f"checkpoint {record['checkpoint_id']!r} was not written by this version of MemoryGraphSaver")
    content = join(Blob(zlib.decompress(data[1:], wbits=-15), _refs(record)), blobs)
    parts, at = [], content.index(b"\n")
    for label, kind, size in json.loads(content[:at]):
        parts.append((label, (kind, content[at + 1 : at + 1 + size])))
        at += size
    return parts


def _refs(message: Json) -> tuple[bytes, ...]:
    return tuple(map(b64decode, message["refs"]))


def read(cache: Cache, records: Sequence[Json]) -> Operation[list[list[tuple[Any, tuple[str, bytes]]]]]:
    """Return the parts of each record of a thread: their labels, types and bytes."""
    known = cache.of(records[0]["thread"])
    with suppress(KeyError):
        return [_decode(record, known.blobs) for record in records]
    yield from _fetch(cache, known, records)
    return [_decode(record, known.blobs) for record in records]


def _fetch(cache: Cache, known: Known, records: Sequence[Json]) -> Operation[dict[bytes, Blob]]:
    thread, refs = records[0]["thread"], [ref for record in records for ref in _refs(record)]
    while True:
        found = reachable(refs, known.blobs)
        if all(found.values()):
            return {digest: blob for digest, blob in found.items() if blob}
        for digests in batches(digest for digest, blob in found.items() if blob is None):
            reply = yield _post("/v1/checkpoints/blobs", thread=thread, digests=digests)
            blobs = {b64decode(blob["digest"]): Blob(b64decode(blob["data"]), _refs(blob)) for blob in reply["blobs"]}
            cache.add(thread, known, blobs)


def _send(fields: Json, blobs: Mapping[bytes, Blob], records: Sequence[Json], run: Run) -> Operation[None]:
    """Put blobs and then records, in one request if they fit."""

    def size(item: Json) -> int:
        names = "".join([item["namespace"], *item.get("inherited", ())]) if "namespace" in item else ""
        return 1000 + 2 * len(names) + len(item["data"]) + 24 * len(item["refs"])

    items = [*({"digest": digest, "data": blob.data, "refs": blob.refs} for digest, blob in blobs.items()), *records]
    for batch in batches(items, size):
        some_blobs, some_records = [i for i in batch if "digest" in i], [i for i in batch if "digest" not in i]
        reply = yield _post(PUT, **fields, generation=run.generation, blobs=some_blobs, records=some_records)
        run.generation = run.generation or reply.get("generation")


def put(cache: Cache, fields: Json, run: Run, build: Callable[[Splitter, Known], Json]) -> Operation[Known]:
    """Store the record that `build` returns. If the server lacks a blob, it is built again and sent whole."""
    thread, attempts = fields["thread"], 0
    known = cache.of(thread)
    while True:
        splitter = Splitter()
        record = build(splitter, known)
        new = {digest: blob for digest, blob in splitter.blobs.items() if digest not in known.blobs}
        try:
            yield from _send(fields, new, [record], run)
        except FailedPrecondition as error:
            attempts += 1
            if not is_missing(error) or attempts == _PUT_ATTEMPTS:
                raise
            cache.drop(thread)
            known = cache.of(thread) if attempts == 1 else Known()  # another task may fill the shared one
        else:
            cache.add(thread, known, new)
            return known


def page(cursor: Cursor | None = None, /, **fields: Any) -> Operation[list[list[Json]]]:
    """Return each checkpoint of the next page as a list of its record and those of its tasks."""
    cursor = cursor or Cursor()
    reply = yield _post("/v1/checkpoints/list", **fields, **cursor.fields)
    cursor.advance(reply)
    groups: list[list[Json]] = []
    for record in reply["records"]:
        if not record["task_id"]:
            groups.append([])
        groups[-1].append(record)
    return groups


def latest(**fields: Any) -> Operation[tuple[list[Json], Run]]:
    """Return the records of the first checkpoint of a list, if there is one, and a run that begins with them."""
    reply = yield _post("/v1/checkpoints/list", **fields, limit=1)
    return reply["records"], Run(reply.get("generation") if reply["records"] else None)


def copy(cache: Cache, source: str, fields: Json) -> Operation[None]:
    """Copy a thread, oldest checkpoint first and tasks before their checkpoint, so that what is visible is complete."""
    groups: list[list[Json]] = []
    cursor = Cursor()
    while cursor.more:
        groups += yield from page(cursor, thread=source, limit=1000)
    if records := [record for head, *tasks in reversed(groups) for record in (*tasks, head)]:
        blobs = yield from _fetch(cache, cache.of(source), records)
        for record in records:
            del record["thread"]
        yield from _send(fields | {"source_thread": source}, blobs, records, Run())
