"""One block of memory_graph.session. _blocks.py decides which block applies to the running code."""

import dis
import functools
import logging
import threading
from types import FrameType

from . import _scope

_RESUME = dis.opmap["RESUME"]
_AFTER_AWAIT = 3  # the low two bits of the argument of RESUME


@functools.cache
def warn_of_no_user(cause: str) -> None:
    """Warn once for each cause."""
    logging.getLogger("memory_graph").warning("memory_graph: calls are recorded without a user, because %s", cause)


@functools.cache
def warn_of_private_chat() -> None:
    logging.getLogger("memory_graph").warning(
        "memory_graph: session(memory=False) inside a chat makes that whole chat private, for good; "
        "to keep single calls out of memory, use application_calls()"
    )


class Block:
    """One `with session(…)`. Its fields include those of the blocks around it."""

    def __init__(self, fields: _scope.Fields, outer: Block | None, generator: FrameType | None = None) -> None:
        self.fields: _scope.Fields = _scope.nest(outer.fields_for(fields) if outer else {}, fields)
        self.outer, self.generator, self.in_generator = outer, generator, generator is not None
        self.thread = threading.get_ident()
        self.revoked = False  # copies of the context no longer have it
        self.ended = False
        # In the task of an experiment, its trace and then those that its calls stated. Nested blocks share the list.
        self.task_traces: list[str] = outer.task_traces if outer else []
        self._names_user = bool(_scope.users(fields))

    def fields_for(self, inner: _scope.Fields) -> _scope.Fields:
        """Return what a block inside this one may inherit. A task that outlives its block may serve other requests."""
        if not _scope.changes_key(self.fields, inner) or not self.user_has_left():
            return self.fields
        if _scope.users(self.fields) and not _scope.users(inner):
            warn_of_no_user("their session began after the block around it had ended; name the user in it")
        anonymous: _scope.Fields = self.fields | {"session_metadata": {}}
        serves_other_user = self.ended and _scope.users(inner) - _scope.users(self.fields)
        if serves_other_user:
            return {name: value for name, value in anonymous.items() if name not in _scope.APPLICATION}
        return _scope.keep_private(anonymous, self.fields)

    def user_has_left(self) -> bool:
        """Report whether the block that named the user has ended."""
        return self.ended if self._names_user or self.outer is None else self.outer.user_has_left()

    def is_within(self, other: Block) -> bool:
        block: Block | None = self
        while block is not None and block is not other:
            block = block.outer
        return block is not None

    def applies_by_context(self) -> bool:
        if not self.in_generator:
            return not self.revoked
        frame = self.generator
        return frame is not None and self.thread != threading.get_ident() and _is_executing(frame)


class Lease:
    """Keeps the user of a block for one stream, until that ends. Other work that the block started gains nothing."""

    def __init__(self, block: Block | None) -> None:
        self.block = None if block is None or block.user_has_left() else block
        self.ended = False

    def close(self) -> None:
        self.ended = True


class StreamStep(Block):
    """One step of a stream. It runs inside its consumer's block, but has the fields of the block that created it."""

    def __init__(self, origin: Block, consumer: Block | None, lease: Lease) -> None:
        super().__init__({}, consumer)
        has_same_user = _scope.users(origin.fields) <= _scope.users(self.fields)
        self._source = consumer if consumer and has_same_user and consumer.is_within(origin) else origin
        self._lease = lease
        self.fields = self._source.fields
        self.task_traces = self._source.task_traces

    def user_has_left(self) -> bool:
        return self._lease.ended and self._source.user_has_left()


def _is_executing(generator: FrameType) -> bool:
    """Report whether a generator is running or awaiting, as opposed to suspended at a `yield`."""
    if generator.f_back is not None:
        return True
    code, at = generator.f_code.co_code, generator.f_lasti
    at += 0 if code[at] == _RESUME else 2  # Python versions differ in which of the two instructions is the last
    return code[at : at + 1] == bytes([_RESUME]) and code[at + 1] & 3 == _AFTER_AWAIT
