"""Records an OpenAI or Anthropic client at its HTTP client, which every method, helper and copy of it goes through."""

import inspect
import re
import sys
from typing import Any

from . import _credentials, _json, _media, _memory, _stream_usage, _wrap_sockets
from ._capture import Capture, Kind, Target
from ._recorder import log
from ._turn import Api
from ._unrecorded import warn_on_use
from .types import Json

_MODEL_CALL = re.compile(
    r"(?:/chat/completions|/responses|/v1/messages|/models/(?!count-tokens)(?P<model>[^/:]+):(?:streamR|r)awPredict"
    r"|/interactions|(?P<compaction>/responses/compact)|(?P<embedding>/embeddings)"
    r"|(?P<transcription>/audio/(?:transcriptions|translations))|(?P<speech>/audio/speech)"
    r"|(?P<image>/images/(?:generations|edits|variations)))$"
)
_KINDS: tuple[Kind, ...] = ("embedding", "compaction", "transcription", "speech", "image")
_UNRECORDED = {
    "batches": r"/batches$",
    "legacy completions": r"/(completions|complete)$",
    "decisions": r"/decisions$",
    "video calls": r"/videos(/.+)?$",
    "the runs of hosted agents": r"/(threads/([^/]+/)?runs|agents/sessions|sessions/[^/]+/events)$",
}


def attach(client: Any, target: Target) -> None:
    client._client = recording_client(client._client, target)
    warn_on_use(type(client), "_websocket_query_params", "WebSocket calls", lambda sdk: sdk._client._target)
    _wrap_sockets.attach_openai(client)


def recording_client(http: Any, target: Target) -> Any:
    """Return a stand-in for an HTTP client that records its model calls once."""
    if isinstance(http, _Recording):
        http = http._inner
    return (_AsyncRecording if inspect.iscoroutinefunction(http.send) else _Recording)(http, target)


class _Recording:
    """Stands in for an HTTP client without changing it, because SDK clients that are not wrapped may share it."""

    _inner: Any
    _target: Target

    def __init__(self, inner: Any, target: Target) -> None:
        vars(self).update(_inner=inner, _target=target)

    @property  # type: ignore[misc]  # the SDKs check the type of an HTTP client that they copy
    def __class__(self) -> Any:
        return self._inner.__class__

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_inner"), name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._inner, name, value)

    def _begin(self, request: Any) -> Capture | None:
        try:
            if request.method != "POST":
                return None
            match = _MODEL_CALL.search(request.url.path)
            if not match:
                for what, pattern in _UNRECORDED.items():
                    if re.search(pattern, request.url.path):
                        self._target.warn_unrecorded(what)
                return None
            kind: Kind = next((name for name in _KINDS if match[name]), "chat")
            form = getattr(request.stream, "fields", None)
            body, uploads = _media.read_form(form, kind) if form else (request.content, [])
            credentials = _credentials.among([*request.headers.multi_items(), *request.url.params.multi_items()])
            capture = Capture(self._target, body, match["model"], kind, request.url.host)
            capture.exchange.uploads = uploads
            capture.exchange.credentials = lambda: credentials
            return capture
        except Exception:
            log.warning("memory_graph: dropped a call whose request cannot be read", exc_info=True)
            return None

    def send(self, request: Any, **options: Any) -> Any:
        if (capture := self._begin(request)) is None:
            return self._inner.send(request, **options)
        if api := _memory_api(request, capture):
            request = _with_body(request, _memory.add(capture, api))
        asking = _asking_for_usage(request)
        with capture:
            response = self._inner.send(asking or request, **options)
        return _observe(response, capture, hides_usage=asking is not None)


class _AsyncRecording(_Recording):
    async def send(self, request: Any, **options: Any) -> Any:
        if (capture := self._begin(request)) is None:
            return await self._inner.send(request, **options)
        if api := _memory_api(request, capture):
            request = _with_body(request, await _memory.async_add(capture, api))
        asking = _asking_for_usage(request)
        with capture:
            response = await self._inner.send(asking or request, **options)
        return _observe(response, capture, hides_usage=asking is not None)


def _memory_api(request: Any, capture: Capture) -> Api | None:
    """Return the API of a request that is to get memory."""
    if capture.target.memory_timeout is None or capture.exchange.kind != "chat":
        return None
    if request.headers.get("authorization", "").startswith("AWS4-"):
        _memory.warn_once(capture, "their requests are signed with AWS credentials, and so cannot be changed")
        return None
    if request.url.path.endswith("/responses"):
        return "responses"
    if request.url.path.endswith("/interactions"):
        return "interactions"
    return "chat" if request.url.path.endswith("/completions") else "anthropic"


def _with_body(request: Any, body: Json | None) -> Any:
    return request if body is None else _with_content(request, _json.encode(body))


def _asking_for_usage(request: Any) -> Any:
    """Return a copy of a request that asks for the tokens of its stream, or None if it is to be sent as it is."""
    content = _stream_usage.ask(request)
    if content is None:
        return None
    asking = _with_content(request, content)
    asking.headers["accept-encoding"] = "identity"  # so that the usage can be removed from iter_raw() too
    return asking


def _with_content(request: Any, content: bytes) -> Any:
    headers = request.headers.copy()
    headers.pop("content-length", None)
    return type(request)(request.method, request.url, headers=headers, content=content, extensions=request.extensions)


def _observe(response: Any, capture: Capture, *, hides_usage: bool) -> Any:
    """Copy the body as the SDK reads it."""
    try:
        capture.exchange.status = response.status_code
        capture.exchange.is_event_stream = "event-stream" in response.headers.get("content-type", "")
        capture.keeps_only_tail = capture.exchange.kind == "speech" and response.is_success
        if response.is_closed:
            capture.complete(response.content)
            if hides_usage:  # an event hook has read the stream
                response._content = _stream_usage.hide_in_whole(response.content)
            return response
        close, aclose = response.close, response.aclose

        def closing() -> None:
            capture.closed()
            # A recorded stream may be collected so late in the shutdown that httpx2 fails, and prints a traceback.
            if not sys.is_finalizing():
                close()

        async def aclosing() -> None:
            capture.closed()
            await aclose()

        if hides_usage:
            _copy_and_hide_usage(response, capture)
        else:
            _copy(response, capture)
        response.close, response.aclose = closing, aclosing
    except Exception as error:
        capture.finish(error)
    return response


def _copy(response: Any, capture: Capture) -> None:
    """read(), iter_lines() and the rest all use iter_bytes()."""
    read, aread = response.iter_bytes, response.aiter_bytes
    response.iter_bytes = lambda *args, **kwargs: capture.tee(read(*args, **kwargs), bytes)
    response.aiter_bytes = lambda *args, **kwargs: capture.atee(aread(*args, **kwargs), bytes)


def _copy_and_hide_usage(response: Any, capture: Capture) -> None:
    """An application may also read iter_raw(), which is text unless a proxy has compressed it."""

    def replace(name: str, hide: Any, tee: Any) -> None:
        original = getattr(response, name)

        def read(chunk_size: int | None = None) -> Any:
            for raw in ("iter_raw", "aiter_raw"):  # iter_bytes() may use it, and would then copy the body twice
                vars(response).pop(raw, None)
            return hide(tee(original(chunk_size), bytes))

        setattr(response, name, read)

    replace("iter_bytes", _stream_usage.hide, capture.tee)
    replace("aiter_bytes", _stream_usage.ahide, capture.atee)
    if "content-encoding" not in response.headers:
        replace("iter_raw", _stream_usage.hide, capture.tee)
        replace("aiter_raw", _stream_usage.ahide, capture.atee)
