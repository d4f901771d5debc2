"""LangGraph's checkpointer interface on CheckpointService."""

import builtins
import uuid
from collections import deque
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    DeltaChannelHistory,
    get_checkpoint_metadata,
)
from langgraph.checkpoint.serde.base import SerializerProtocol

from .. import _blocks, _frameworks, _scope
from .._calls import _post
from .._errors import FailedPrecondition
from .._pages import Cursor
from ..types import Json
from . import _records
from ._blobs import Splitter
from ._combine import PUT
from ._io import Connection, Operation, Url, batches
from ._records import Known, Part
from ._runs import LATEST, Run, Runs

Typed = tuple[str, bytes]
_PAGE = 200
_MAX_NAMESPACES = 16
_GREGORIAN = datetime(1582, 10, 15, tzinfo=UTC)


def _thread(thread_id: Any) -> str:
    if thread_id is None or thread_id == "":
        raise ValueError("thread_id must not be empty")
    return str(thread_id)


def _address(config: RunnableConfig) -> Json:
    values = config["configurable"]
    return {"thread": _thread(values.get("thread_id")), "namespace": values.get("checkpoint_ns") or ""}


def _config(thread: str, namespace: str, checkpoint_id: str) -> RunnableConfig:
    return {"configurable": {"thread_id": thread, "checkpoint_ns": namespace, "checkpoint_id": checkpoint_id}}


def _time_of(checkpoint_id: str | None) -> datetime | None:
    """Return the time in an id of LangGraph's, which is a UUID of version 6."""
    try:
        parsed = uuid.UUID(checkpoint_id or "")
    except ValueError:
        return None
    time = _GREGORIAN + timedelta(microseconds=(parsed.int >> 80 << 12 | parsed.int >> 64 & 0xFFF) // 10)
    return time if parsed.version == 6 and 1970 < time.year < 2262 else None


def _ids(name: str, ids: Sequence[str]) -> list[str]:
    if isinstance(ids, str):
        raise TypeError(f"{name} must be a sequence of ids, not a str")
    return [str(one) for one in ids]


class _Stored:
    """A checkpoint with its pending writes, not yet deserialized."""

    def __init__(self, records: list[Json], parts: list[list[tuple[Any, Typed]]]) -> None:
        self.record = records[0]
        (_, self.checkpoint), (_, self.metadata), *values = parts[0]
        self.values: dict[str, Typed] = dict(values)
        writes: dict[tuple[str, int], tuple[str, str, Typed]] = {}
        for record, task in zip(records[1:], parts[1:], strict=True):
            for (path, index, channel), value in task:
                # The first regular write at an index stays; an error, interrupt or resume value is replaced.
                if index < 0 or (record["task_id"], index) not in writes:
                    writes[record["task_id"], index] = (path, channel, value)
        order = sorted(writes, key=lambda key: (writes[key][0], key))
        self.writes = [(key[0], *writes[key][1:]) for key in order]


class MemoryGraphSaver(BaseCheckpointSaver[Any]):
    """Keeps each thread's checkpoints in the session whose session_key is the thread id. It is synchronous and async.

    `url` is addresses, or a Client for credentials and TLS. `metadata`, and `user_id` and `session_metadata` in a run's
    `configurable`, are added to the session, so that retention policies and the erasure of a subject find it. If these
    name no user, the session takes that of the `memory_graph.session` block around the run, or else that in the
    config's own `metadata`.
    `cache_bytes` bounds the content that is remembered so that it is not transferred again.
    """

    def __init__(
        self,
        url: Url = None,
        *,
        metadata: Mapping[str, object] | None = None,
        serde: SerializerProtocol | None = None,
        cache_bytes: int = 256 << 20,
    ) -> None:
        super().__init__(serde=serde)
        self._connection = Connection(url)
        self._session_metadata = _scope.stored_metadata(metadata)  # wrapped clients read it from a node's config
        self._cache = _records.Cache(cache_bytes)
        self._runs = Runs()
        _frameworks.observe()

    def get_next_version(self, current: Any, channel: None) -> Any:
        if isinstance(current, str):  # the checkpoint was copied from another saver
            return f"{int(current.split('.')[0]) + 1:032}"
        return (current or 0) + 1

    def _part(self, splitter: Splitter, label: Any, value: Any, before: Part | None = None) -> Part:
        kind, data = self.serde.dumps_typed(value)
        return Part(label, kind, len(data), *splitter.split(bytes(data), before.prefix if before else None))

    def _thread_fields(self, config: RunnableConfig) -> Json:
        values = config["configurable"]
        return {
            "thread": _thread(values.get("thread_id")),
            "session_metadata": _scope.thread_metadata(config, self._session_metadata, _blocks.current_fields()),
            "continues_from": _time_of(values.get("checkpoint_id")),
        }

    def _put_fields(self, config: RunnableConfig) -> Json:
        fields = self._thread_fields(config)
        if block := _blocks.current():
            fields["session_metadata"] = _scope.with_user(fields["session_metadata"], block.fields)
            fields = _scope.keep_private(fields, block.fields)
        return fields

    def _session_of(self, config: RunnableConfig) -> Operation[str]:
        """Return the id of a running node's session, which the run's first checkpoint may not have created yet."""
        root = (config["configurable"].get("checkpoint_map") or {}).get("")
        fields: Json = self._thread_fields(config) | {"continues_from": _time_of(root)}
        reply = yield _post(PUT, **fields, generation=self._run_of(config, LATEST).generation)
        return str(reply["session_id"])

    def _run_of(self, config: RunnableConfig, *otherwise: str) -> Run:
        """Return the run of the checkpoint in a config or, in a subgraph, of the graphs around it."""
        values = config["configurable"]
        own, around = values.get("checkpoint_id"), (values.get("checkpoint_map") or {}).values()
        if around and values.get("checkpoint_ns"):  # their puts may still be waiting
            otherwise = (LATEST,)
        return self._runs.find(_address(config)["thread"], [*filter(None, (own, *around)), *otherwise])

    def _put(
        self, config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, changed: ChannelVersions
    ) -> Operation[RunnableConfig]:
        fields, namespace = self._put_fields(config), _address(config)["namespace"]
        parent, metadata = config["configurable"].get("checkpoint_id"), get_checkpoint_metadata(config, metadata)
        values, versions = checkpoint["channel_values"], checkpoint["channel_versions"]
        deltas = metadata.get("counters_since_delta_snapshot") or ()
        record = {
            "namespace": namespace,
            "checkpoint_id": checkpoint["id"],
            "parent_id": parent or "",
            "run_id": str(metadata.get("run_id") or ""),
            # The namespace of a subgraph call has the task's id after a colon; that of a subgraph with memory has not.
            "caller_id": (metadata.get("parents") or {}).get("", "") if ":" in namespace else "",
            "inherited": sorted(name for name in deltas if name in versions and name not in values),
        }
        channels: dict[str, tuple[Any, Part]] = {}

        def build(splitter: Splitter, known: Known) -> Json:
            last_id, before = known.last.get(namespace, ("", {}))
            for name, value in values.items():
                version, part = before.get(name, (None, None))
                same = last_id == parent and name not in changed and name in versions and version == versions[name]
                part = part if part and same else self._part(splitter, name, value, part)
                channels[name] = (versions.get(name), part)
            rest = {name: value for name, value in checkpoint.items() if name != "channel_values"}
            parts = [self._part(splitter, 0, rest), self._part(splitter, 0, metadata)]
            return record | _records.encode(splitter, parts + [part for _, part in channels.values()])

        run = self._run_of(config)
        self._runs.add(fields["thread"], checkpoint["id"], run)
        if not namespace and not parent:
            self._runs.add(fields["thread"], LATEST, run)
        known = yield from _records.put(self._cache, fields, run, build)
        if namespace not in known.last and len(known.last) >= _MAX_NAMESPACES:
            known.last = {}
        known.last[namespace] = (checkpoint["id"], channels)
        return _config(fields["thread"], namespace, checkpoint["id"])

    def _put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, path: str
    ) -> Operation[None]:
        if not task_id:
            raise ValueError("task_id must not be empty")
        record = {"namespace": _address(config)["namespace"], "checkpoint_id": config["configurable"]["checkpoint_id"]}

        def build(splitter: Splitter, _: Known) -> Json:
            parts = [
                self._part(splitter, (path, WRITES_IDX_MAP.get(channel, index), channel), value)
                for index, (channel, value) in enumerate(writes)
            ]
            return record | {"task_id": task_id} | _records.encode(splitter, parts)

        if writes:  # they may come before their checkpoint
            yield from _records.put(self._cache, self._put_fields(config), self._run_of(config, LATEST), build)

    def _load(self, records: builtins.list[Json]) -> Operation[_Stored | None]:
        """Fetch the content of a listed checkpoint, or return None if it has been deleted since."""
        try:
            return _Stored(records, (yield from _records.read(self._cache, records)))
        except FailedPrecondition as error:
            if not _records.is_missing(error):
                raise
        groups = yield from _records.page(**{n: records[0][n] for n in ("thread", "namespace", "checkpoint_id")})
        return _Stored(groups[0], (yield from _records.read(self._cache, groups[0]))) if groups else None

    def _tuple(self, stored: _Stored) -> CheckpointTuple:
        load, record = self.serde.loads_typed, stored.record
        checkpoint = load(stored.checkpoint)
        checkpoint["channel_values"] = {name: load(value) for name, value in stored.values.items()}
        return CheckpointTuple(
            _config(record["thread"], record["namespace"], record["checkpoint_id"]),
            checkpoint,
            load(stored.metadata),
            _config(record["thread"], record["namespace"], record["parent_id"]) if record["parent_id"] else None,
            [(task, channel, load(value)) for task, channel, value in stored.writes],
        )

    def _get(self, config: RunnableConfig) -> Operation[CheckpointTuple | None]:
        address, checkpoint_id = _address(config), config["configurable"].get("checkpoint_id")
        while True:
            records, run = yield from _records.latest(**address, checkpoint_id=checkpoint_id)
            if not address["namespace"]:
                self._runs.add(address["thread"], LATEST, run)
            if not records:
                return None
            self._runs.add(address["thread"], records[0]["checkpoint_id"], run)
            if stored := (yield from self._load(records)):
                return self._tuple(stored)

    def _delta_history(
        self, config: RunnableConfig, channels: Sequence[str]
    ) -> Operation[Mapping[str, DeltaChannelHistory]]:
        histories: dict[str, DeltaChannelHistory] = {name: {"writes": []} for name in channels}
        address, remaining = _address(config), set(channels)
        target = yield from _records.page(**address, checkpoint_id=config["configurable"].get("checkpoint_id"), limit=1)
        wanted, visited = target[0][0]["parent_id"] if target else "", set()
        listed: dict[str, list[Json]] = {}
        while wanted and remaining and wanted not in visited:
            visited.add(wanted)
            if wanted not in listed:  # its ancestors are usually the checkpoints just before it
                groups = yield from _records.page(**address, before=wanted + "\0", limit=_PAGE)
                listed = {group[0]["checkpoint_id"]: group for group in groups}
            stored = (yield from self._load(listed[wanted])) if wanted in listed else None
            if stored is None:
                break
            for task, name, value in reversed(stored.writes):
                if name in remaining:
                    histories[name]["writes"].append((task, name, self.serde.loads_typed(value)))
            for name in remaining & stored.values.keys():
                histories[name]["seed"] = self.serde.loads_typed(stored.values[name])
                remaining.remove(name)
            wanted = stored.record["parent_id"]
        for history in histories.values():
            history["writes"].reverse()
        return histories

    def _prune(self, thread_ids: Sequence[str], strategy: str) -> Operation[None]:
        if strategy not in ("keep_latest", "delete"):
            raise ValueError(f"strategy is {strategy!r}, must be 'keep_latest' or 'delete'")
        for thread in map(_thread, _ids("thread_ids", thread_ids)):
            yield _post("/v1/checkpoints/delete", thread=thread, keep_latest=strategy == "keep_latest")
            self._cache.drop(thread)

    def _delete_for_runs(self, run_ids: Sequence[str]) -> Operation[None]:
        for batch in batches(_ids("run_ids", run_ids)):
            yield _post("/v1/checkpoints/delete", run_ids=batch)

    def _copy(self, source: str, target: str) -> Operation[None]:
        if _thread(source) != _thread(target):
            fields = {"thread": _thread(target), "session_metadata": self._session_metadata}
            yield from _records.copy(self._cache, _thread(source), fields)

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return self._connection.run(self._get(config))

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await self._connection.arun(self._get(config))

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        listing = _Listing(self, config, filter, before, limit)
        while found := self._connection.run(listing.next()):
            yield found

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        listing = _Listing(self, config, filter, before, limit)
        while found := await self._connection.arun(listing.next()):
            yield found

    def put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return self._connection.run(self._put(config, checkpoint, metadata, new_versions))

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return await self._connection.arun(self._put(config, checkpoint, metadata, new_versions))

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        self._connection.run(self._put_writes(config, writes, task_id, task_path))

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await self._connection.arun(self._put_writes(config, writes, task_id, task_path))

    def get_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        return self._connection.run(self._delta_history(config, channels))

    async def aget_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        return await self._connection.arun(self._delta_history(config, channels))

    def prune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        """Keep the latest checkpoint of each namespace and what its delta channels need, or "delete" all."""
        self._connection.run(self._prune(thread_ids, strategy))

    async def aprune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        await self._connection.arun(self._prune(thread_ids, strategy))

    def delete_thread(self, thread_id: str) -> None:
        """Delete the checkpoints of a thread. Its session stays, with the calls that are recorded in it."""
        self.prune([_thread(thread_id)], strategy="delete")

    async def adelete_thread(self, thread_id: str) -> None:
        await self.aprune([_thread(thread_id)], strategy="delete")

    def delete_for_runs(self, run_ids: Sequence[str]) -> None:
        """Delete the checkpoints of runs. It raises FailedPrecondition if a delta channel of a later run needs them."""
        self._connection.run(self._delete_for_runs(run_ids))

    async def adelete_for_runs(self, run_ids: Sequence[str]) -> None:
        await self._connection.arun(self._delete_for_runs(run_ids))

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        """Copy all checkpoints and writes, and the metadata of the session."""
        self._connection.run(self._copy(source_thread_id, target_thread_id))

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        await self._connection.arun(self._copy(source_thread_id, target_thread_id))


class _Listing:
    """The position of one `list`. The server cannot read metadata, so the filter is applied here."""

    def __init__(
        self,
        saver: MemoryGraphSaver,
        config: RunnableConfig | None,
        filter: Json | None,
        before: RunnableConfig | None,
        limit: int | None,
    ) -> None:
        values = (config or {}).get("configurable", {})
        self._saver, self._filter = saver, filter or {}
        self._left = float("inf") if limit is None else limit
        self._fields = {
            "thread": _thread(values["thread_id"]) if "thread_id" in values else None,
            "namespace": values.get("checkpoint_ns"),
            "checkpoint_id": values.get("checkpoint_id"),
            "before": (before or {}).get("configurable", {}).get("checkpoint_id"),
        }
        self._groups: deque[list[Json]] = deque()
        self._cursor = Cursor()

    def next(self) -> Operation[CheckpointTuple | None]:
        while self._left > 0 and (self._groups or self._cursor.more):
            if not self._groups:
                limit = 1000 if self._filter else min(self._left, 1000)
                groups = yield from _records.page(self._cursor, **self._fields, limit=limit)
                self._groups.extend(groups)
            elif stored := (yield from self._saver._load(self._groups.popleft())):
                metadata = self._saver.serde.loads_typed(stored.metadata)
                if all(metadata.get(name) == value for name, value in self._filter.items()):
                    self._left -= 1
                    return self._saver._tuple(stored)
        return None
