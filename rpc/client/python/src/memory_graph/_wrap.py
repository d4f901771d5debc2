"""memory_graph.wrap. It recognizes an SDK by the modules of a client's classes, and so imports none of them."""

import importlib
import threading
import weakref
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Never

from . import _frameworks, _memory, _scope, _wrap_google, _wrap_http
from ._capture import Target
from ._client import Client
from ._recorder import Recorder, log
from .types import MemoryOptions


def _attach_realtime_runner(runner: Any, target: Target) -> None:
    importlib.import_module("._agents_realtime", __package__).attach(runner, target)  # it imports the Agents SDK


_ATTACH = {
    "openai._base_client": _wrap_http.attach,
    "anthropic._base_client": _wrap_http.attach,
    "google.genai.client": _wrap_google.attach,
    "agents.realtime.runner": _attach_realtime_runner,
}
# Where LangChain's models keep their SDK clients, and where bindings, fallbacks and sequences keep their models.
_LANGCHAIN_MEMBERS = (
    *("root_client", "root_async_client", "client", "async_client", "_client", "_async_client"),
    *("bound", "runnable", "fallbacks", "default", "steps"),
)
_MAX_DEPTH = 12
# One recorder for each cluster and credential, so that wrapping a client for each request starts no further thread.
_shared: dict[object, Recorder] = {}
_targets: weakref.WeakKeyDictionary[Any, Target] = weakref.WeakKeyDictionary()
_attaching = threading.RLock()
_USE_SESSION = "`with memory_graph.session(key, metadata={'user_id': ...})`"


def wrap[T](
    client: T,
    to: str | Sequence[str] | Client | Recorder | None = None,
    *,
    session_key: object = None,
    metadata: Mapping[str, object] | None = None,
    agent: str | None = None,
    service: str | None = None,
    environment: str | None = None,
    release: str | None = None,
    tags: str | Iterable[str] | None = None,
    memory: bool | MemoryOptions = False,
    memory_timeout: float = 2.0,
    **unknown: Never,
) -> T:
    """Record the model calls of an OpenAI, Anthropic or Google GenAI client in the background, and return the client.

    `client` may also be a LangChain chat or embedding model of one of these providers, or a RealtimeRunner of the
    Agents SDK. In a LangGraph thread or a run of the Agents SDK, calls go to the session of that thread or run.

    `to` is the cluster: its addresses, a Client or a Recorder; by default MEMORY_GRAPH_ADDRESS. The other arguments
    apply to every call, unless a `memory_graph.session` block overrides them. Only a block names the user.
    Wrapping a client again with other arguments raises ValueError; a copy from `with_options` is a new client.

    With `memory`, the newest user message of each call also carries the recalled profile of the user that an open
    `memory_graph.session` block names. After `memory_timeout` seconds, the call goes on without it.
    A dict also sets Recall's `max_chars`, `limit`, `namespace` or `memories_only`.
    """
    _refuse_user([*unknown, *(metadata or ())])
    if unknown:
        raise TypeError(f"wrap() got an unexpected keyword argument {next(iter(unknown))!r}")
    if not memory_timeout > 0:
        raise ValueError("memory_timeout must be positive")
    clients = _sdk_clients(client)
    if not clients:
        kinds = "a client of openai, anthropic or google.genai, a LangChain model that uses one, or a RealtimeRunner"
        raise TypeError(f"wrap takes {kinds}, not {type(client).__qualname__}")
    labels = _scope.labels(environment, release, tags)
    fields = _scope.fields(session_key, metadata, agent=agent, service=service, **labels)
    options = _memory.recall_options(memory) if isinstance(memory, Mapping) else {}
    timeout = memory_timeout if memory or isinstance(memory, Mapping) else None
    target = Target(_recorder(to), fields, memory_timeout=timeout, memory_options=options)
    with _attaching:
        _claim([sdk for sdk, _ in clients], target)
        for sdk, attach in clients:
            if type(sdk).__name__.endswith("AnthropicBedrock"):
                log.warning("memory_graph: the calls of %s are not recorded", type(sdk).__name__)
            try:
                attach(sdk, target)
            except AttributeError as error:
                log.warning("memory_graph: this version of the SDK is not supported, and is not recorded: %s", error)
    _frameworks.observe(wrapping=True)
    return client


def _refuse_user(names: Iterable[object]) -> None:
    if name := next(filter(_scope.USER_NAME.fullmatch, map(str, names)), None):
        raise ValueError(f"wrap takes no user ({name!r}), because every later call would be theirs; use {_USE_SESSION}")


def _claim(clients: list[Any], target: Target) -> None:
    """Note the target of all the clients, or of none if one has another."""
    owners = [getattr(sdk, "_api_client", sdk) for sdk in clients]  # Google's client shares it with its `aio`
    if any(_targets.get(owner, target) != target for owner in owners):
        remedy = f"use {_USE_SESSION} for what varies, or wrap a new client, such as client.with_options()"
        raise ValueError(f"this client is already wrapped with other arguments; {remedy}")
    _targets.update(dict.fromkeys(owners, target))


def _sdk_clients(value: Any, depth: int = 0) -> list[tuple[Any, Callable[[Any, Target], None]]]:
    """Return the SDK clients that a value is or holds, each with the function that records it."""
    modules = [kind.__module__ for kind in type(value).__mro__]
    if attach := next((_ATTACH[module] for module in modules if module in _ATTACH), None):
        return [(value, attach)]
    if depth > _MAX_DEPTH:
        return []
    if "openai._resource" in modules and depth > 0:
        held = [value._client]
    elif isinstance(value, list | tuple) and depth > 0:
        held = list(value)
    elif any(module.startswith("langchain_core.") for module in modules):
        held = [_member(value, name) for name in _LANGCHAIN_MEMBERS]
    else:
        return []
    return [found for member in held for found in _sdk_clients(member, depth + 1)]


def _member(model: Any, name: str) -> Any:
    """Return a field or a property, but not what a binding or a configurable model would look up elsewhere."""
    with suppress(Exception):  # a property may need a client that is not configured
        return object.__getattribute__(model, name)


def _recorder(to: str | Sequence[str] | Client | Recorder | None) -> Recorder:
    if isinstance(to, Recorder):
        return to
    if not isinstance(to, str | Sequence | Client | None):
        raise TypeError(f"wrap records to addresses, a Client or a Recorder, not {type(to).__qualname__}")
    graph = to if isinstance(to, Client) else Client(to)
    tls = graph._settings["verify"] if graph is to else None  # one from the environment is new each time
    identity = (*graph._identity(), tls)
    return _shared.get(identity) or _shared.setdefault(identity, Recorder(graph))
