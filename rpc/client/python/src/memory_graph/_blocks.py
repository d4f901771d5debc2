"""memory_graph.session, and which of its blocks applies to the running code.

A context variable alone is wrong for a block in a generator. It leaks to the consumer at each `yield`, and is lost if
the next step runs in another context, as in a FastAPI stream. So such a block belongs to the frame of its generator:

- It applies while that frame is on the stack.
- A task keeps the block that applied when it was created. A task factory pins it in the task's context.
- A thread with a copy of the context keeps the block that applied when it was handed its work. If that moment was not
  observed, and the block may be a generator's, it gets none.
"""

import asyncio
import dis
import inspect
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar, Token
from types import FrameType
from typing import Any

from . import _decorate, _handoff, _langchain_state, _scope, _spans
from ._prompts import Prompt, template_of
from ._session_block import Block, Lease, StreamStep, warn_of_no_user, warn_of_private_chat

_GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
_ENTER = ("__enter__", "__aenter__")
_FIXTURE_MODULES = ("_pytest.", "pytest_asyncio.")
_SEND = dis.opmap["SEND"]


# The blocks that were entered in this context, or before it was copied, oldest first.
_entered: ContextVar[tuple[Block, ...]] = ContextVar("memory_graph_session", default=())
# The open blocks of each generator, oldest first.
_in_generators: dict[FrameType, tuple[Block, ...]] = {}
# `handoff` has the blocks in the context that gave this thread its work, and those that apply in their place.
_thread = threading.local()
# Returns the fields of the current agent run. _run.py, which imports this module, replaces it.
run_fields: Callable[[], _scope.Fields] = dict
_AMBIGUOUS = "their thread may be a generator's or its consumer's; open the session block inside the thread"


def _is_in_yield_from(frame: FrameType) -> bool:
    executed = frame.f_code.co_code[: frame.f_lasti + 1 : 2].rstrip(b"\0")  # without the inline cache of the last one
    return bool(frame.f_code.co_flags & inspect.CO_GENERATOR) and executed.endswith(bytes([_SEND]))


def _is_context_manager(generator: FrameType) -> bool:
    """Report whether the `yield` of a generator stands for the body of a `with` statement or of a test."""
    driver = generator.f_back
    while driver and (_is_in_yield_from(driver) or driver.f_globals is vars(_decorate)):
        driver = driver.f_back
    if driver is None:
        return False
    return driver.f_code.co_name in _ENTER or str(driver.f_globals.get("__name__")).startswith(_FIXTURE_MODULES)


def _owning_generator(frame: FrameType | None) -> FrameType | None:
    """Return the generator that has the `with` statement, behind any context managers that wrap the block."""
    while frame is not None:
        if frame.f_code.co_flags & _GENERATOR:
            if not _is_context_manager(frame):
                return frame
        elif frame.f_code.co_name not in _ENTER and frame.f_globals.get("__name__") != "contextlib":
            return None
        frame = frame.f_back
    return None


def _on_stack() -> Block | None:
    frame: FrameType | None = sys._getframe(1) if _in_generators else None
    while frame is not None:
        if blocks := _in_generators.get(frame):
            return blocks[-1]
        frame = frame.f_back
    return None


def _of_langchain_run() -> Block | None:
    run = _langchain_state.observed(_langchain_state.config())
    return run.block if run else None


def _in_context() -> tuple[Block, ...]:
    entered = _entered.get()
    origin, pin = getattr(_thread, "handoff", None) or ((), ())
    is_copy = all(block in entered or block.revoked for block in origin) and (entered or not origin)
    return (*pin, *(block for block in entered if block not in origin)) if is_copy else entered


def _bind(work: _handoff.Function, in_copy: bool) -> _handoff.Function:
    """Return work for another thread, in which a copy of the context has the block that applies now."""
    origin = _entered.get()
    if not (_in_generators or getattr(_thread, "handoff", None)) or not (origin or in_copy):
        return work
    pin, owner = _pin(), _on_stack()
    # The consumer has entered a block since the generator began, and the context may have been copied by either.
    ambiguous = owner in origin and not origin[-1].in_generator and not pin[0].is_within(origin[-1])
    if ambiguous:
        warn_of_no_user(_AMBIGUOUS)

    def bound(*args: Any, **kwargs: Any) -> Any:
        _thread.handoff = (origin, () if ambiguous else pin)
        try:
            return work(*args, **kwargs)
        finally:
            _thread.handoff = None

    return bound


def current_fields() -> _scope.Fields:
    """Return the fields of the innermost block, or none."""
    block = current()
    return block.fields if block else {}


def current() -> Block | None:
    """Return the innermost block."""
    candidates, has_plain = [], False
    for block in reversed(_in_context()):
        if block.applies_by_context() and (block.in_generator or not has_plain):
            candidates.append(block)
            has_plain |= not block.in_generator
            if block.thread == threading.get_ident():  # no generator of another thread can be inside it
                break
    if owner := _on_stack() or _of_langchain_run():
        return next((block for block in candidates if block.is_within(owner)), owner)
    if candidates and (candidates[0].in_generator or not all(map(candidates[0].is_within, candidates))):
        warn_of_no_user(_AMBIGUOUS)
        return None
    return candidates[0] if candidates else None


def of_generator() -> Block | None:
    """Return the innermost block if other threads could not rely on a copy of the context to find it."""
    return current() if _in_generators else None


@contextmanager
def pinned() -> Iterator[None]:
    """Make the innermost block, or the lack of one, hold for all copies of the context that are taken meanwhile."""
    token = _entered.set(_pin())
    try:
        yield
    finally:
        with suppress(ValueError):  # the garbage collector closes an abandoned coroutine in any context
            _entered.reset(token)


def _pin() -> tuple[Block, ...]:
    block = current()
    return () if block is None else (Block({}, block) if block.in_generator else block,)


class _TaskFactory:
    def __init__(self, inner: Any) -> None:
        self._inner = inner or (lambda loop, coroutine, **options: asyncio.Task(coroutine, loop=loop, **options))
        for name in ("__code__", "__closure__"):  # AnyIO must bypass the eager task factory, and finds it by these
            setattr(self, name, getattr(inner, name, None))

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        given = options.get("context")
        if _in_generators and given is None:
            with pinned():
                return self._inner(loop, coroutine, **options)
        if _in_generators and loop.is_running() and given and given.get(_entered) is _entered.get():
            with suppress(RuntimeError):  # it is the creator's own context, not a copy
                given.run(_entered.set, _pin())
        return self._inner(loop, coroutine, **options)


def _pin_in_new_tasks() -> None:
    loop = asyncio._get_running_loop()
    if loop is not None and not isinstance(factory := loop.get_task_factory(), _TaskFactory):
        loop.set_task_factory(_TaskFactory(factory))


def _open(block: Block) -> Token[tuple[Block, ...]]:
    if frame := block.generator:
        _in_generators[frame] = (*_in_generators.get(frame, ()), block)
        _pin_in_new_tasks()
        _handoff.observe(_bind)
    return _entered.set((*(other for other in _entered.get() if not other.revoked), block))


def _close(block: Block, token: Token[tuple[Block, ...]]) -> None:
    block.ended = True
    if frame := block.generator:
        block.generator, block.revoked = None, True
        if rest := tuple(other for other in _in_generators[frame] if other is not block):
            _in_generators[frame] = rest
        else:
            del _in_generators[frame]
    rest = tuple(other for other in _entered.get() if other is not block)
    try:
        _entered.reset(token)
    except ValueError:  # it ends in another context, and the one that it began in would keep it for ever
        block.revoked = True
    _entered.set(rest)


def _warn_if_in_open_chat(private: _scope.Fields) -> None:
    outer = _scope.merge(run_fields(), current_fields())
    if "session_key" in outer and not _scope.changes_key(outer, private) and not _scope.is_private(outer):
        warn_of_private_chat()


@contextmanager
def _block(fields: Callable[[], _scope.Fields]) -> Iterator[None]:
    _spans.observe(current)
    own = fields()
    if _scope.is_private(own):
        _warn_if_in_open_chat(own)
    block = Block(own, current(), _owning_generator(sys._getframe(1)))
    token = _open(block)
    try:
        yield
    finally:
        _close(block, token)


@contextmanager
def resumed(lease: Lease) -> Iterator[None]:
    """Apply the block in which a stream was created, if there was one. The body must not yield."""
    if lease.block is None:
        yield
        return
    block = StreamStep(lease.block, current(), lease)
    token = _open(block)
    try:
        yield
    finally:
        _close(block, token)


class _Session:
    """A context manager for one use, or a decorator."""

    def __init__(self, fields: Callable[[], _scope.Fields]) -> None:
        self._fields, self._manager = fields, _block(fields)
        self._used = threading.Lock()

    def __enter__(self) -> None:
        if not self._used.acquire(blocking=False):  # __exit__ could not tell which of several blocks ends
            raise RuntimeError("the result of session() can be entered only once; call session() for each `with`")
        self._manager.__enter__()

    def __exit__(self, *error: Any) -> None:
        self._manager.__exit__(*error)

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        decorated: F = _decorate.decorate(function, lambda: _block(self._fields))
        return decorated


def session(
    key: object = None,
    *,
    metadata: Mapping[str, object] | None = None,
    agent: str | None = None,
    memory_ids: Sequence[str] | None = None,
    documents: _scope.Documents | None = None,
    environment: str | None = None,
    release: str | None = None,
    tags: str | Iterable[str] | None = None,
    prompt: Prompt | None = None,
    memory: bool = True,
) -> _Session:
    """Record the calls of wrapped clients that begin in this block in the session with this key.

    `metadata` is added to the session, `agent` names the caller, and `memory_ids` are those of a recall whose text is
    in the prompt. `documents` are those that were retrieved for the calls. Blocks nest, and their `tags` add up. Tasks
    that the block creates inherit it, but threads do not. In a generator it applies to the generator's code only.
    It also decorates functions, coroutine functions and generators. A block that changes the key inherits no
    `memory_ids` or `documents`, and no `metadata` if it names another user.
    `prompt` links the calls to a version of a managed prompt.
    `memory=False` marks a private chat, for good: its calls are recorded, but get no memory and add none. Blocks
    inside it are private too. For single calls within a chat, use `application_calls`.
    OpenTelemetry's GenAI spans that begin in the block get its key, its user and that mark, for every exporter.
    """
    if not isinstance(memory, bool):
        raise TypeError(f"memory is True or False, not {type(memory).__qualname__}")

    def fields() -> _scope.Fields:
        ids = None if memory_ids is None else list(memory_ids)
        others = _scope.labels(environment, release, tags) | {"documents": _scope.copy_documents(documents)}
        linked = {"template": template_of(prompt)} if prompt else {}  # a fallback hides the prompt of an outer block
        stated = _scope.fields(key, metadata, agent=agent, memory_ids=ids, **others) | linked
        return stated if memory else _scope.merge(stated, _scope.PRIVATE)

    return _Session(fields)


def application_calls() -> _Session:
    """Mark the calls that begin in this block as the application's own, such as a grader's or a title's.

    They get no memory, and their prompts and answers are neither learned from nor recalled. They keep the session and
    the user around them, for erasure and cost. The block nests and decorates as `session` does.
    """
    return _Session(_scope.APPLICATION.copy)
