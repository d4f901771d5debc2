"""Makes a lazy stream keep the block in which it was created. It sends its request later, when it is read.

A `with` block cannot see what leaves it, so this module changes the classes that create such streams.
"""

import functools
import importlib
import inspect
import sys
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import aclosing, closing, suppress
from types import FunctionType, MethodType
from typing import Any

from . import _blocks, _decorate
from ._session_block import Lease

_LEASE = "_memory_graph_lease"
_STREAM_METHODS = ("generate_content_stream", "send_message_stream", "stream", "astream", "astream_events")


def _generate(stream: Generator[Any, Any, Any], lease: Lease) -> Generator[Any, Any, Any]:
    with closing(lease), closing(stream):
        while True:
            try:
                with _blocks.resumed(lease):
                    item = next(stream)
            except StopIteration as end:
                return end.value
            yield item


async def _agenerate(stream: AsyncGenerator[Any, Any], lease: Lease) -> AsyncGenerator[Any, Any]:
    with closing(lease), suppress(StopAsyncIteration):
        async with aclosing(stream):
            step = _decorate.first_step(stream)
            while True:
                with _blocks.resumed(lease):
                    item = await step
                yield item
                step = anext(stream)


async def _resolve(pending: Any, lease: Lease) -> Any:
    return _bind(await pending, lease)


def _bind(stream: Any, lease: Lease) -> Any:
    if lease.block is None:
        return stream
    if inspect.isgenerator(stream):
        return _generate(stream, lease)
    if inspect.isasyncgen(stream):
        return _agenerate(stream, lease)
    return _resolve(stream, lease) if inspect.iscoroutine(stream) else stream


class _StreamMethod:
    """Passes for the function that it replaces, which a generator function cannot do: it would run only when read.

    Frameworks ask `inspect` how to call a method, and pydantic and `mock` treat only a function as one.
    """

    __wrapped__: Callable[..., Any]

    def __init__(self, inner: Callable[..., Any]) -> None:
        functools.update_wrapper(self, inner)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return FunctionType

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__wrapped__, name)

    def __reduce__(self) -> str:
        return self.__wrapped__.__qualname__

    def __get__(self, instance: Any, _owner: Any = None) -> Any:
        return self if instance is None else MethodType(self, instance)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return _bind(self.__wrapped__(*args, **kwargs), Lease(_blocks.current()))


def _patch_methods(owner: Any) -> None:
    for name in vars(owner).keys() & _STREAM_METHODS:
        setattr(owner, name, _StreamMethod(getattr(owner, name)))


def _after_init(owner: Any, action: Callable[[Any, Lease], None]) -> None:
    inner = owner.__init__

    @functools.wraps(inner)
    def init(self: Any, *args: Any, **kwargs: Any) -> None:
        inner(self, *args, **kwargs)
        with suppress(AttributeError):  # another version of the SDK
            action(self, Lease(_blocks.current()))

    owner.__init__ = init


def _patch_runner(owner: Any) -> None:
    _after_init(owner, lambda runner, lease: setattr(runner, "_iterator", _bind(runner._iterator, lease)))


def _patch_manager(owner: Any) -> None:
    """A manager sends its only request when it is entered."""
    name = "__aenter__" if hasattr(owner, "__aenter__") else "__enter__"
    inner = getattr(owner, name)

    def enter(self: Any) -> Any:
        with closing(vars(self).pop(_LEASE, Lease(None))) as lease, _blocks.resumed(lease):
            return inner(self)

    async def aenter(self: Any) -> Any:
        with closing(vars(self).pop(_LEASE, Lease(None))) as lease, _blocks.resumed(lease):
            return await inner(self)

    _after_init(owner, lambda manager, lease: setattr(manager, _LEASE, lease))
    setattr(owner, name, functools.wraps(inner)(aenter if name == "__aenter__" else enter))


# For each package that is not yet patched: a module, its patch, and its classes.
_waiting = {
    "openai": [
        ("._response", _patch_manager, ["ResponseContextManager", "AsyncResponseContextManager"]),
        (".lib.streaming.chat", _patch_manager, ["ChatCompletionStreamManager", "AsyncChatCompletionStreamManager"]),
        (".lib.streaming.responses", _patch_manager, ["ResponseStreamManager", "AsyncResponseStreamManager"]),
    ],
    "anthropic": [
        ("._response", _patch_manager, ["ResponseContextManager", "AsyncResponseContextManager"]),
        (".lib.streaming", _patch_manager, ["MessageStreamManager", "AsyncMessageStreamManager"]),
        (".lib.streaming", _patch_manager, ["BetaMessageStreamManager", "BetaAsyncMessageStreamManager"]),
        (".lib.tools._beta_runner", _patch_runner, ["BaseSyncToolRunner", "BaseAsyncToolRunner"]),
    ],
    "google.genai": [
        (".models", _patch_methods, ["Models", "AsyncModels"]),
        (".chats", _patch_methods, ["Chat", "AsyncChat"]),
    ],
    "langchain_core": [
        (".language_models.chat_models", _patch_methods, ["BaseChatModel"]),
        (".runnables.base", _patch_methods, ["Runnable", "RunnableSequence", "RunnableBindingBase"]),
        (".runnables", _patch_methods, ["RunnableLambda", "RunnableParallel", "RunnableWithFallbacks"]),
    ],
    "langgraph.pregel": [(".main", _patch_methods, ["Pregel"])],
}


def observe() -> None:
    """Patch the packages that the application has imported."""
    for package in filter(sys.modules.__contains__, list(_waiting)):
        for module, patch, names in _waiting.pop(package, []):
            with suppress(ImportError, AttributeError):  # this version has no such stream
                for name in names:
                    patch(getattr(importlib.import_module(module, package), name))
