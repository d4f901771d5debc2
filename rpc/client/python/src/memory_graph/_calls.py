"""The unary calls. Each is written once, as the request that it sends, and is a method of both clients."""

import dataclasses
import functools
import json
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Concatenate, Literal, Protocol, cast, overload

from . import _blocks, types
from ._json import encode, segment
from ._prompts import Prompt, template_of
from ._retry import Request
from ._scope import Documents, copy_documents, labels, refuse_unset_user
from ._variables import with_variables

Metadata = Mapping[str, str]
Namespace = str | Sequence[str]
Time = datetime | str
_NO_VALUE: Any = object()


class Blocking:
    """Marks, for type checkers, a client whose calls return their reply."""


class Awaiting:
    """Marks, for type checkers, a client whose calls return a coroutine."""


class _Method[**P, T](Protocol):
    @overload
    def __get__(self, client: Blocking, owner: Any) -> Callable[P, T]: ...
    @overload
    def __get__(self, client: Awaiting, owner: Any) -> Callable[P, Coroutine[Any, Any, T]]: ...


def returns[**P, T](reply: type[T]) -> Callable[[Callable[Concatenate[Any, P], Request]], _Method[P, T]]:
    """Turn a method that builds a Request into one that sends it, and is awaitable on an AsyncClient."""

    def decorate(build: Callable[Concatenate[Any, P], Request]) -> _Method[P, T]:
        @functools.wraps(build)
        def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Any:
            return self._send(build(self, *args, **kwargs), reply)

        return cast("_Method[P, T]", method)

    return decorate


def _post(path: str, idempotency_key: str | None = None, **fields: Any) -> Request:
    if fields.get("user") == "":
        raise ValueError("user is empty; name a user, or leave it out")
    body = {name: value for name, value in fields.items() if value is not None}
    return Request("POST", path, body, idempotency_key=idempotency_key)


def _list(value: str | Sequence[str]) -> list[str]:
    """A string is one element, not a sequence of characters."""
    return [value] if isinstance(value, str) else list(value)


def any_route(
    method: str, path: str, body: Any, params: types.Json | None, idempotency_key: str | None, fields: types.Json
) -> Request:
    if not path.startswith("/"):
        raise ValueError(f"path {path!r} must begin with /")
    if fields and method.upper() in ("GET", "DELETE"):
        params = {**(params or {}), **fields}
    elif fields:
        body = {**(body or {}), **fields}
    if path.startswith("/v1/recall"):
        refuse_unset_user(params if method.upper() == "GET" else body)
    return Request(method.upper(), path, body, params, idempotency_key)


class Calls:
    """Further keyword arguments are fields of the call's request; the server refuses a name that it does not know.

    A write takes `idempotency_key`, which makes repeats within 24 hours take effect once.
    """

    @returns(types.Json)
    def request(
        self,
        /,
        method: str,
        path: str,
        body: Any = None,
        *,
        params: dict[str, Any] | None = None,
        idempotency_key: str | None = None,
        **fields: Any,
    ) -> Request:
        """Call any route of /openapi.json, with failover and retries. 64-bit integers stay strings.

        `fields` are added to the `params` of a GET or DELETE, and to the `body` of other methods.
        A streamed reply is read to its end, and returned as {"messages": [...]}; `stream` yields each as it arrives.
        """
        return any_route(method, path, body, params, idempotency_key, fields)

    @returns(types.RecordedCall)
    def record_call(
        self,
        /,
        input: Any = None,
        output: Any = None,
        *,
        session_key: str | None = None,
        call_id: str | None = None,
        model: str | None = None,
        memory_ids: Sequence[str] | None = None,
        documents: Documents | None = None,
        environment: str | None = None,
        release: str | None = None,
        tags: str | Iterable[str] | None = None,
        prompt: Prompt | None = None,
        **fields: Any,
    ) -> Request:
        """Record one model call. `input` and `output` are messages, a string, or the provider's request and reply."""
        fields |= {"session_key": session_key, "call_id": call_id, "model": model, "memory_ids": memory_ids}
        fields |= labels(environment, release, tags) | {"documents": copy_documents(documents)}
        if prompt:
            fields["template"] = with_variables(template_of(prompt), [fields.get("system"), input])
        if block := _blocks.current():  # the task of an experiment
            if block.task_traces and fields.get("trace_id"):
                block.task_traces.append(fields["trace_id"])
            fields.setdefault("trace_id", block.fields.get("trace_id"))
            if block.fields.get("trace_id") and environment is None:
                fields["environment"] = block.fields.get("environment")
        return _post("/v1/calls", input=input, output=output, **fields)

    @returns(types.Context)
    def get_context(self, response_id: str, *, page_size: int | None = None, page_token: str | None = None) -> Request:
        """Return the messages and documents of a call, by its response's id, the provider's id or a trace id."""
        params = {"page_size": page_size, "page_token": page_token}
        return Request("GET", f"/v1/responses/{segment('response_id', response_id)}/context", params=params)

    @returns(types.TracePage)
    def list_traces(
        self,
        /,
        *,
        session_key: str | None = None,
        user: str | None = None,
        after: Time | None = None,
        before: Time | None = None,
        **fields: Any,
    ) -> Request:
        """Return a page of the traces that match every filter, newest first. A user turn without spans is one too."""
        fields |= {"session_key": session_key, "user": user, "after": after, "before": before}
        return Request("GET", "/v1/traces", params=fields)

    @returns(types.Trace)
    def get_trace(self, /, trace_id: str, *, span_id: str | None = None, **fields: Any) -> Request:
        """Return the spans of a trace, by start time; or raise NotFound."""
        return Request("GET", f"/v1/traces/{segment('trace_id', trace_id)}", params={"span_id": span_id, **fields})

    @returns(types.Session)
    def create_session(self, metadata: Metadata | None = None, *, idempotency_key: str | None = None) -> Request:
        """Create a session. Recording a call with a new `session_key` does so too."""
        return _post("/v1/sessions", idempotency_key, metadata=metadata)

    @returns(types.SessionSummary)
    def get_session(self, session_id: str) -> Request:
        """Return a session with its totals."""
        return Request("GET", f"/v1/sessions/{segment('session_id', session_id)}/summary")

    @returns(types.SessionPage)
    def list_sessions(
        self,
        /,
        *,
        session_key: str | None = None,
        user: str | None = None,
        metadata: Metadata | None = None,
        **fields: Any,
    ) -> Request:
        """Return a page of the sessions that match every filter, newest first."""
        return _post("/v1/session-summaries:query", session_key=session_key, user=user, metadata=metadata, **fields)

    @returns(types.Session)
    def close_session(self, session_id: str, *, idempotency_key: str | None = None) -> Request:
        """Close a session. A later call with its key starts a new one."""
        return _post(f"/v1/sessions/{segment('session_id', session_id)}/close", idempotency_key)

    @returns(types.Json)
    def delete_session(self, session_id: str, *, idempotency_key: str | None = None) -> Request:
        """Delete a session with its prompts, responses and tool invocations."""
        return Request("DELETE", f"/v1/sessions/{segment('session_id', session_id)}", idempotency_key=idempotency_key)

    @returns(types.Json)
    def get_node(self, node_id: str) -> Request:
        """Return a whole node."""
        return Request("GET", f"/v1/nodes/{segment('node_id', node_id)}")

    @returns(types.SearchPage)
    def search(
        self,
        /,
        q: str,
        *,
        limit: int | None = None,
        session_id: str | None = None,
        session_key: str | None = None,
        user: str | None = None,
        **fields: Any,
    ) -> Request:
        """Return a page of the nodes that match a text, best first."""
        return _post(
            "/v1/search", q=q, limit=limit, session_id=session_id, session_key=session_key, user=user, **fields
        )

    @returns(types.Usage)
    def usage(
        self,
        /,
        group_by: str | Sequence[str] = (),
        *,
        after: Time | None = None,
        before: Time | None = None,
        session_key: str | None = None,
        user: str | None = None,
        **fields: Any,
    ) -> Request:
        """Return calls, tokens, cost and latency, grouped by model, agent, day and the like."""
        fields |= {"session_key": session_key, "user": user}
        return _post("/v1/usage", group_by=_list(group_by), after=after, before=before, **fields)

    @returns(types.Provenance)
    def provenance(
        self,
        /,
        node_id: str,
        *,
        direction: Literal["upstream", "downstream", "both"] = "upstream",
        edge_types: Sequence[str] | None = None,
        node_types: Sequence[str] | None = None,
        filters: dict[str, str] | None = None,
        **fields: Any,
    ) -> Request:
        """Return what is behind a node or a call, or what came of it.

        `edge_types`, such as ["EDGE_TYPE_INVOKES"], are the only edges to follow. `node_types` and `filters` select
        the nodes to return.
        """
        fields |= {"edge_types": edge_types, "node_types": node_types, "filters": filters}
        path = f"/v1/nodes/{segment('node_id', node_id)}/provenance"
        return Request("GET", path, params={"direction": direction, **fields})

    @returns(types.Memory)
    def put_memory(
        self,
        /,
        text: str | None = None,
        *,
        value: Any = _NO_VALUE,
        namespace: Namespace = (),
        key: str | None = None,
        metadata: Metadata | None = None,
        if_version: int | None = None,
        pinned: bool | None = None,
        said_at: Time | None = None,
        user: str | None = None,
        **fields: Any,
    ) -> Request:
        """Store a text, or any JSON `value`. With `if_version` it raises Aborted if the memory has changed.

        `recall` returns a `pinned` memory for every query. None keeps the setting of the memory that is replaced.
        `said_at` is when it was said, by default now: `recall` shows that date and ranks by it.
        `user` is whom it is about. It becomes the metadata `user_id`, by which recall and erasure find the memory.
        In a run of LangGraph or the Agents SDK, `source_ids` is by default the run's latest recorded call.
        """
        if value is not _NO_VALUE:
            fields["json"] = encode(value).decode()
        fields |= {"key": key, "metadata": metadata, "if_version": if_version, "pinned": pinned, "said_at": said_at}
        request = _post("/v1/memories", text=text, namespace=_list(namespace), user=user, **fields)
        # A repeat under the caller's idempotency key must have the same body.
        return replace(request, derived="source_ids" not in request.body and not request.idempotency_key)

    @returns(types.Memory)
    def get_memory(self, id: str | None = None, *, namespace: Namespace = (), key: str | None = None) -> Request:
        """Return a memory by its id, or by namespace and key; or raise NotFound."""
        return Request("GET", "/v1/memory", params={"id": id, "namespace": _list(namespace), "key": key})

    @returns(types.Json)
    def delete_memory(
        self,
        id: str | None = None,
        *,
        namespace: Namespace = (),
        key: str | None = None,
        if_version: int | None = None,
        idempotency_key: str | None = None,
    ) -> Request:
        """Delete a memory by its id, or by namespace and key; or raise NotFound."""
        params = {"id": id, "namespace": _list(namespace), "key": key, "if_version": if_version}
        return Request("DELETE", "/v1/memory", params=params, idempotency_key=idempotency_key)

    @returns(types.Memories)
    def batch_memories(self, /, *, puts: Sequence[types.Json] = (), **fields: Any) -> Request:
        """Apply `puts`, `deletes`, `refreshes`, `pins`, `unpins` and `checks`, all or none."""
        return _post("/v1/memories/batch", puts=puts, **fields)

    @returns(types.Memories)
    def get_memories(self, refs: Sequence[types.Json]) -> Request:
        """Return those of the memories that exist, from one snapshot. A ref has `id`, or `namespace` and `key`."""
        return _post("/v1/memories/batch-get", refs=refs)

    @returns(types.MemoryPage)
    def list_memories(
        self,
        /,
        namespace: Namespace = (),
        *,
        q: str | None = None,
        filter: types.Json | None = None,
        user: str | None = None,
        **fields: Any,
    ) -> Request:
        """Return a page of the memories under a namespace: oldest first or, with `q`, best first."""
        text = None if filter is None else json.dumps(filter)
        return _post("/v1/memories/search", namespace=_list(namespace), q=q, filter=text, user=user, **fields)

    @returns(types.NamespacePage)
    def list_namespaces(self, /, prefix: Namespace = (), *, suffix: Namespace = (), **fields: Any) -> Request:
        """Return a page of the namespaces that have a memory."""
        return Request("GET", "/v1/namespaces", params={"prefix": _list(prefix), "suffix": _list(suffix), **fields})

    @returns(types.Extraction)
    def extract_memories(
        self, /, session_key: str | None = None, *, namespace: Namespace = (), **fields: Any
    ) -> Request:
        """Store the facts in a session's new user messages. Call it again while the reply says `more`.

        `include_experiments=True` also reads messages in the environment `experiment`.
        """
        request = _post("/v1/memories/extract", session_key=session_key, namespace=_list(namespace), **fields)
        return dataclasses.replace(request, min_timeout=300.0)

    @returns(types.Recall)
    def recall(
        self,
        /,
        q: str,
        *,
        namespace: Namespace = (),
        metadata: Metadata | None = None,
        fill: bool | None = None,
        user: str | None = _NO_VALUE,
        profile: bool | None = None,
        **fields: Any,
    ) -> Request:
        """Return the best memories and past turns for a query, as one block for a prompt.

        Without `user`, `metadata` or `namespace`, it reads only what has no user.
        `user=None` without either of the others raises ValueError, because that is what an unset variable passes.
        `profile` begins with the memories of the user or namespace, whatever their relevance.
        `fill` uses the rest of `max_chars` for the other memories, newest first.
        `include_experiments=True` also returns turns in the environment `experiment`.
        A task of `run_experiment` recalls its own turns without it.
        """
        fields |= {"namespace": _list(namespace), "metadata": metadata, "fill": fill, "profile": profile or None}
        if user is not _NO_VALUE:
            fields["user"] = user
        refuse_unset_user(fields)
        return _post("/v1/recall", q=q, **fields)
