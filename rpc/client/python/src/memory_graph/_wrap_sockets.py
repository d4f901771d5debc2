"""Records Realtime and Live connections at the objects of the package `websockets` that the SDKs open."""

import functools
import importlib
import inspect
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from . import _credentials, _run
from ._capture import Target, host_field
from ._recorder import log
from ._unrecorded import opening
from ._voice import Connection
from ._voice_google import Live
from ._voice_openai import Realtime

_REALTIME = "openai.resources.realtime.realtime"
_MARK = "_memory_graph_records"


def record(
    socket: Any, kind: type[Connection], target: Target | None, run: _run.Run | None = None
) -> Connection | None:
    """Record an open socket in the current block, if there is a target."""
    if target is None:
        return None
    try:
        headers, query = socket.request.headers, urlsplit(socket.request.path).query
        fields = _run.call_fields(target.fields, run or _run.current())
        fields = fields | host_field(urlsplit("//" + headers["Host"]).hostname)
        connection = kind(target, fields, _credentials.among([*headers.raw_items(), *parse_qsl(query)]))
        _observe(socket, connection)
        return connection
    except Exception:
        log.warning("memory_graph: a voice connection is not recorded", exc_info=True)
        return None


def _observe(socket: Any, connection: Connection) -> None:
    """Replace `send`, `recv` and `close`. Iteration and the end of a `with` block call them too."""
    send, recv, close = socket.send, socket.recv, socket.close
    closed = importlib.import_module("websockets.exceptions").ConnectionClosed

    @contextmanager
    def noting_the_end() -> Iterator[None]:
        try:
            yield
        except closed as failure:
            connection.close(failure)
            raise

    def sending(frame: Any, *args: Any, **kwargs: Any) -> Any:
        if isinstance(frame, str | bytes):
            connection.read(connection.on_sent, frame)
        return send(frame, *args, **kwargs)

    def receiving(*args: Any, **kwargs: Any) -> Any:
        with noting_the_end():
            frame = recv(*args, **kwargs)
        connection.read(connection.on_received, frame)
        return frame

    async def async_receiving(*args: Any, **kwargs: Any) -> Any:
        with noting_the_end():
            frame = await recv(*args, **kwargs)
        connection.read(connection.on_received, frame)
        return frame

    def closing(*args: Any, **kwargs: Any) -> Any:
        connection.close(socket.protocol.close_exc if socket.protocol.state.name == "CLOSED" else None)
        return close(*args, **kwargs)

    socket.send = sending
    socket.close = closing
    socket.recv = async_receiving if inspect.iscoroutinefunction(recv) else receiving


def patch(owner: Any, name: str, replace: Callable[[Any], Any]) -> None:
    """Replace a function once. It serves all clients, so it must look for its target each time."""
    inner = getattr(owner, name)
    if not hasattr(inner, _MARK):
        outer = functools.wraps(inner, updated=())(replace(inner))
        setattr(outer, _MARK, True)
        setattr(owner, name, outer)


@contextmanager
def _opening(target: Target | None) -> Iterator[None]:
    token = opening.set(target)
    try:
        yield
    finally:
        opening.reset(token)


def openai_target(client: Any) -> Target | None:
    return getattr(getattr(client, "_client", None), "_target", None)


def _recording_connect(inner: Any) -> Any:
    """Wrap the method that opens the socket of a connection and of each reconnection."""
    client_member = "_" + inner.__qualname__.partition(".")[0] + "__client"  # the mangled name of `__client`

    def connect(manager: Any, *args: Any, **kwargs: Any) -> Any:
        target = openai_target(getattr(manager, client_member, None))
        with _opening(target):
            socket = inner(manager, *args, **kwargs)
        record(socket, Realtime, target)
        return socket

    async def async_connect(manager: Any, *args: Any, **kwargs: Any) -> Any:
        target = openai_target(getattr(manager, client_member, None))
        with _opening(target):
            socket = await inner(manager, *args, **kwargs)
        record(socket, Realtime, target)
        return socket

    return async_connect if inspect.iscoroutinefunction(inner) else connect


def _patch_realtime() -> None:
    with suppress(KeyError, AttributeError):  # not imported yet, or another version, whose connections then warn
        for name in ("RealtimeConnectionManager", "AsyncRealtimeConnectionManager"):
            patch(getattr(sys.modules[_REALTIME], name), "_connect_ws", _recording_connect)


def attach_openai(client: Any) -> None:
    """The SDK imports its Realtime module, which is slow, only when `realtime` is read."""

    def patching(inner: Any) -> Any:
        def realtime(sdk: Any) -> Any:
            resource = inner(sdk)
            _patch_realtime()
            return resource

        return realtime

    _patch_realtime()
    with suppress(AttributeError):  # Anthropic has none
        patch(type(client).realtime, "func", patching)


def attach_google(live: Any, target: Target) -> None:
    """`connect` sends the setup before it returns the session, so the socket is recorded where it is opened."""

    def recording(inner: Any) -> Any:
        @asynccontextmanager
        async def recorded(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
            async with inner(*args, **kwargs) as socket:
                record(socket, Live, opening.get())
                yield socket

        return lambda *args, **kwargs: (recorded if opening.get() else inner)(*args, **kwargs)

    def with_target(inner: Any) -> Any:
        @asynccontextmanager
        async def connect(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
            async with AsyncExitStack() as stack:
                with _opening(target):
                    session = await stack.enter_async_context(inner(*args, **kwargs))
                yield session

        return connect

    patch(sys.modules[type(live).__module__], "ws_connect", recording)
    patch(live, "connect", with_target)
