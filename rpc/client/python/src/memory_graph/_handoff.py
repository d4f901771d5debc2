"""Reports when code hands work to another thread, the only moment at which its block is certain."""

import functools
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from typing import Any

Function = Callable[..., Any]
# It gets the work and whether that is known to run in a copy of the context, and returns what the thread runs.
Bind = Callable[[Function, bool], Function]


def _enters_context(function: Any) -> bool:
    return isinstance(getattr(getattr(function, "func", function), "__self__", None), Context)


def observe(bind: Bind) -> None:
    _observe_threads(bind)
    if "anyio.to_thread" in sys.modules:
        _observe_anyio(bind)


@functools.cache
def _observe_threads(bind: Bind) -> None:
    submit: Function = ThreadPoolExecutor.submit
    start = threading.Thread.start

    @functools.wraps(submit)
    def bound_submit(pool: ThreadPoolExecutor, function: Function, /, *args: Any, **kwargs: Any) -> Any:
        return submit(pool, bind(function, _enters_context(function)), *args, **kwargs)

    @functools.wraps(start)
    def bound_start(thread: Any) -> None:
        if _enters_context(getattr(thread, "_target", None)):  # any other may be a worker for many requests
            thread._target = bind(thread._target, True)
        start(thread)

    ThreadPoolExecutor.submit = bound_submit  # type: ignore[assignment]
    threading.Thread.start = bound_start  # type: ignore[assignment]


@functools.cache
def _observe_anyio(bind: Bind) -> None:
    module: Any = sys.modules["anyio.to_thread"]
    run_sync = module.run_sync

    @functools.wraps(run_sync)
    async def bound_run_sync(func: Function, *args: Any, **options: Any) -> Any:
        return await run_sync(bind(func, True), *args, **options)

    module.run_sync = bound_run_sync
