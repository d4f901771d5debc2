"""Gets the tokens of a streamed chat completion, which OpenAI reports only if the request asks for them.

The report is an extra chunk without choices, which would break `chunk.choices[0]` in a program that did not ask. So the
request asks, the capture reads that chunk, and the application gets the stream without it.

Only OpenAI's own hosts are asked. Others, such as Databricks and some of Azure's deployments, refuse the option.
"""

import json
import re
from collections.abc import AsyncGenerator, Generator
from contextlib import aclosing, closing
from typing import Any

_OPENAI_HOST = re.compile(r"(.+\.)?api\.openai\.com")
_EVENT_END = re.compile(rb"(?<=\n\n)|(?<=\n\r\n)")
# These cannot match the model's text, because a JSON string escapes its quotes.
_NO_CHOICES = re.compile(rb'"choices":\s*\[\s*\]')
_USAGE = re.compile(rb'"usage":\s*\{')
_NULL_USAGE = re.compile(rb',\s*"usage":\s*null')
_FINISH_REASON = re.compile(rb'"finish_reason":\s*"')


def ask(request: Any) -> bytes | None:
    """Return the body of an HTTP request with `include_usage`, or None if it is to be sent as it is."""
    if not _OPENAI_HOST.fullmatch(request.url.host) or not request.url.path.endswith("/chat/completions"):
        return None
    try:
        body = json.loads(request.content)
        options = body.get("stream_options") or {}
        if body.get("stream") is not True or options.get("include_usage") is not None:
            return None
    except ValueError, AttributeError:  # the provider reports a malformed request
        return None
    return json.dumps(body | {"stream_options": options | {"include_usage": True}}).encode()


class _Filter:
    """Removes what `include_usage` adds to a stream.

    Many programs stop reading at the finish reason. So that chunk is held until the next, with the usage, has arrived.
    """

    def __init__(self) -> None:
        self._held = b""
        self._incomplete = b""

    def feed(self, data: bytes) -> bytes:
        *events, self._incomplete = _EVENT_END.split(self._incomplete + data)
        ready = []
        for event in events:
            ready.append(self._held)
            self._held = b""
            if _FINISH_REASON.search(event):
                self._held = _NULL_USAGE.sub(b"", event)
            elif not (_NO_CHOICES.search(event) and _USAGE.search(event)):
                ready.append(_NULL_USAGE.sub(b"", event))
        return b"".join(ready)

    def rest(self) -> bytes:
        return self._held + self._incomplete


def hide(chunks: Generator[bytes]) -> Generator[bytes]:
    """Yield a response as it would be without `include_usage`, also up to a failure."""
    events, failure = _Filter(), None
    with closing(chunks):
        try:
            for chunk in chunks:
                if ready := events.feed(chunk):
                    yield ready
        except Exception as error:
            failure = error
    if rest := events.rest():
        yield rest
    if failure:
        raise failure


async def ahide(chunks: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    """As `hide`, for an asynchronous response."""
    events, failure = _Filter(), None
    async with aclosing(chunks):
        try:
            async for chunk in chunks:
                if ready := events.feed(chunk):
                    yield ready
        except Exception as error:
            failure = error
    if rest := events.rest():
        yield rest
    if failure:
        raise failure


def hide_in_whole(body: bytes) -> bytes:
    events = _Filter()
    return events.feed(body) + events.rest()
