"""Makes a block cover all the code of a function, also if that runs after the call has returned."""

import functools
import inspect
import sys
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import AbstractContextManager
from typing import Any

Function = Callable[..., Any]
NewBlock = Callable[[], AbstractContextManager[None]]


def _coroutine(function: Function, block: NewBlock) -> Function:
    async def wrapper(*args: Any, **kwargs: Any) -> Any:
        with block():
            return await function(*args, **kwargs)

    return wrapper


def _generator(function: Function, block: NewBlock) -> Function:
    def wrapper(*args: Any, **kwargs: Any) -> Generator[Any, Any, Any]:
        with block():  # `yield from` would close the generator without this frame on the stack
            generator = function(*args, **kwargs)
            resume, value = generator.send, None
            while True:
                try:
                    item = resume(value)
                except StopIteration as end:
                    return end.value
                try:
                    resume, value = generator.send, (yield item)
                except BaseException as error:
                    resume, value = generator.throw, error

    return wrapper


def first_step(generator: AsyncGenerator[Any, Any]) -> Any:
    """Begin a generator that only its wrapper closes. The event loop would close both at the same time."""
    hooks = sys.get_asyncgen_hooks()
    sys.set_asyncgen_hooks(firstiter=None, finalizer=lambda _: None)
    try:
        return generator.asend(None)
    finally:
        sys.set_asyncgen_hooks(*hooks)


def _async_generator(function: Function, block: NewBlock) -> Function:
    async def wrapper(*args: Any, **kwargs: Any) -> AsyncGenerator[Any, Any]:
        with block():
            generator = function(*args, **kwargs)
            step = first_step(generator)
            while True:
                try:
                    item = await step
                except StopAsyncIteration:
                    return
                try:
                    step = generator.asend((yield item))
                except BaseException as error:
                    step = generator.athrow(error)

    return wrapper


_KINDS = (
    (inspect.iscoroutinefunction, inspect.iscoroutine, _coroutine),
    (inspect.isgeneratorfunction, inspect.isgenerator, _generator),
    (inspect.isasyncgenfunction, inspect.isasyncgen, _async_generator),
)


def _plain(function: Function, block: NewBlock) -> Function:
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        with block():
            result = function(*args, **kwargs)
        cover = next((cover for _, is_result, cover in _KINDS if is_result(result)), None)
        return cover(lambda: result, block)() if cover else result

    return wrapper


def decorate(function: Function, block: NewBlock) -> Any:
    """Return a function of the same kind, because frameworks such as FastAPI choose by that how to call it."""
    cover = next((cover for is_function, _, cover in _KINDS if is_function(function)), _plain)
    return functools.wraps(function)(cover(function, block))
