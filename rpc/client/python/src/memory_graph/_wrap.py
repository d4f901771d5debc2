"""memory_graph.wrap. It recognizes an SDK by the modules of a client's classes, and so imports none of them."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TypeVar

from . import _scope, _wrap_google, _wrap_http
from ._capture import Target
from ._client import Client
from ._recorder import Recorder, log

T = TypeVar("T")

_ATTACH = {
    "openai._base_client": _wrap_http.attach,
    "anthropic._base_client": _wrap_http.attach,
    "google.genai.client": _wrap_google.attach,
}
# One recorder for each cluster and credential, so that wrapping a client for each request starts no further thread.
_shared: dict[object, Recorder] = {}


def wrap(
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
) -> T:
    """Record the model calls of an OpenAI, Anthropic or Google GenAI client in the background, and return the client.

    `to` is the cluster: its addresses, a Client or a Recorder; by default MEMORY_GRAPH_ADDRESS. The other arguments
    apply to every call, unless a `memory_graph.session` block overrides them. Wrapping again replaces them.
    """
    attach = next((_ATTACH[kind.__module__] for kind in type(client).__mro__ if kind.__module__ in _ATTACH), None)
    if attach is None:
        raise TypeError(f"wrap takes a client of openai, anthropic or google.genai, not {type(client).__qualname__}")
    labels = _scope.labels(environment, release, tags)
    target = Target(_recorder(to), _scope.fields(session_key, metadata, agent=agent, service=service, **labels))
    if attach is _wrap_http.attach and type(client).__name__.endswith("AnthropicBedrock"):
        log.warning("memory_graph: the calls of %s are not recorded", type(client).__name__)
    try:
        attach(client, target)
    except AttributeError as error:
        log.warning("memory_graph: this version of the SDK is not supported, and is not recorded: %s", error)
    return client


def _recorder(to: str | Sequence[str] | Client | Recorder | None) -> Recorder:
    if isinstance(to, Recorder):
        return to
    if not isinstance(to, str | Sequence | Client | None):
        raise TypeError(f"wrap records to addresses, a Client or a Recorder, not {type(to).__qualname__}")
    graph = to if isinstance(to, Client) else Client(to)
    tls = graph._settings["verify"] if graph is to else None  # one from the environment is new each time
    identity = (*graph._nodes.urls, *graph._settings["headers"].items(), *graph._timeouts, tls)
    return _shared.get(identity) or _shared.setdefault(identity, Recorder(graph))
