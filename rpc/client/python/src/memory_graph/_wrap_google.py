"""Records a Google GenAI client at its four request methods, which lie above its choice of HTTP library.

Interactions bypass them, and are recorded at their own HTTP client.
"""

import functools
import re
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from . import _credentials, _json, _media, _memory, _wrap_sockets
from ._capture import Capture, Kind, Target
from ._recorder import log
from ._unrecorded import warn_on_use
from ._wrap_http import recording_client
from .types import Json

_MODEL_CALL = re.compile(r"([^/:]+):(?:(?:streamG|g)enerateContent|(embedContent|batchEmbedContents))\b")
_IMAGE_CALL = re.compile(r"((?:imagen|imagegeneration|image-segmentation|virtual-try-on)[^/:]*):predict$")
_UNRECORDED = re.compile(r"(?::batchGenerateContent|:asyncBatchEmbedContent|batchPredictionJobs|(:predict\w*))(?:\?|$)")
_METHODS = ("request", "request_streamed", "async_request", "async_request_streamed")


def attach(client: Any, target: Target) -> None:
    api = client._api_client
    if isinstance(getattr(api.request, "__self__", None), _Recording):
        return
    recording = _Recording(api, target)
    for name in _METHODS:
        setattr(api, name, getattr(recording, name))
    for owner in (client, getattr(client, "aio", client)):
        warn_on_use(type(owner), "decisions", "decisions", _target_of)
        _observe_interactions(type(owner))
        if existing := getattr(owner, "_interactions", None):
            _record_interactions(existing, target)
        if live := getattr(owner, "live", None):
            _wrap_sockets.attach_google(live, target)


def _target_of(sdk: Any) -> Target:
    """Raise AttributeError if the client is not wrapped."""
    target: Target = sdk._api_client.request.__self__.target
    return target


def _observe_interactions(owner: Any) -> None:
    """Record `interactions` when it is read, because the SDK creates it only then, with a slow import."""
    inner = getattr(getattr(owner, "interactions", None), "fget", None)
    if inner is None or hasattr(inner, "_memory_graph_records"):
        return

    @functools.wraps(inner)
    def interactions(client: Any) -> Any:
        resource = inner(client)
        with suppress(AttributeError):
            _record_interactions(resource, _target_of(client))
        return resource

    vars(interactions)["_memory_graph_records"] = True
    owner.interactions = property(interactions)


def _record_interactions(resource: Any, target: Target) -> None:
    config = getattr(resource, "sdk_configuration", None)
    members = [name for name in ("client", "async_client") if getattr(config, name, None)]
    if not members:
        target.warn_unrecorded("the interactions of this version of google-genai")
    for name in members:
        setattr(config, name, recording_client(getattr(config, name), target))
    warn_on_use(type(resource), "connect", "WebSocket calls", _target_of)


def _kind(match: re.Match[str], body: Json) -> Kind:
    if match.re is _IMAGE_CALL:
        return "image"
    if match[2]:
        return "embedding"
    return "speech" if _media.is_gemini_speech(body) else "chat"


def _body(response: Any) -> bytes:
    return str(getattr(response, "body", None) or "").encode(errors="replace")


def _event(response: Any) -> bytes:
    return b"data: " + _body(response) + b"\n\n"


def _with_body(args: tuple[Any, ...], kwargs: Json, body: Json | None) -> tuple[tuple[Any, ...], Json]:
    """Return the arguments of a request method with another `request_dict`, which is its third."""
    if body is None:
        return args, kwargs
    if "request_dict" in kwargs:
        return args, kwargs | {"request_dict": body}
    return (*args[:2], body, *args[3:]), kwargs


def _credentials_of(api: Any, http_options: Any) -> list[str]:
    """Return the credentials of a client and of one request's options."""
    parameters = [("token", getattr(getattr(api, "_credentials", None), "token", None))]
    for options in (getattr(api, "_http_options", None), http_options):
        headers = options.get("headers") if isinstance(options, dict) else getattr(options, "headers", None)
        parameters += (headers or {}).items()
    return _credentials.among(parameters)


class _Recording:
    def __init__(self, api: Any, target: Target) -> None:
        self.api = api
        self.inner = {name: getattr(api, name) for name in _METHODS}
        self.target = target
        self.host = urlsplit(getattr(getattr(api, "_http_options", None), "base_url", None) or "").hostname

    def _begin(
        self,
        http_method: str = "",
        path: str = "",
        request_dict: Any = None,
        http_options: Any = None,
        *_: Any,
        **__: Any,
    ) -> Capture | None:
        try:
            match = _MODEL_CALL.search(path) or _IMAGE_CALL.search(path)
            if not match:
                if http_method.lower() == "post" and (other := _UNRECORDED.search(path)):
                    self.target.warn_unrecorded("predict requests" if other[1] else "batches")
                return None
            # The SDK removes members such as `_url` before it sends the request.
            body = {name: value for name, value in request_dict.items() if not name.startswith("_")}
            capture = Capture(self.target, _json.encode(body), match[1], _kind(match, body), self.host)
            capture.exchange.credentials = functools.partial(_credentials_of, self.api, http_options)
            return capture
        except Exception:
            log.warning("memory_graph: dropped a call whose request cannot be read", exc_info=True)
            return None

    def request(self, *args: Any, **kwargs: Any) -> Any:
        if (capture := self._begin(*args, **kwargs)) is None:
            return self.inner["request"](*args, **kwargs)
        args, kwargs = _with_body(args, kwargs, _memory.add(capture, "gemini"))
        with capture:
            response = self.inner["request"](*args, **kwargs)
        capture.complete(_body(response))
        return response

    async def async_request(self, *args: Any, **kwargs: Any) -> Any:
        if (capture := self._begin(*args, **kwargs)) is None:
            return await self.inner["async_request"](*args, **kwargs)
        args, kwargs = _with_body(args, kwargs, await _memory.async_add(capture, "gemini"))
        with capture:
            response = await self.inner["async_request"](*args, **kwargs)
        capture.complete(_body(response))
        return response

    def request_streamed(self, *args: Any, **kwargs: Any) -> Any:
        if (capture := self._begin(*args, **kwargs)) is None:
            return self.inner["request_streamed"](*args, **kwargs)
        args, kwargs = _with_body(args, kwargs, _memory.add(capture, "gemini"))
        return capture.tee(self.inner["request_streamed"](*args, **kwargs), _event)

    async def async_request_streamed(self, *args: Any, **kwargs: Any) -> Any:
        if (capture := self._begin(*args, **kwargs)) is None:
            return await self.inner["async_request_streamed"](*args, **kwargs)
        args, kwargs = _with_body(args, kwargs, await _memory.async_add(capture, "gemini"))
        with capture:
            chunks = await self.inner["async_request_streamed"](*args, **kwargs)
        return capture.atee(chunks, _event)
