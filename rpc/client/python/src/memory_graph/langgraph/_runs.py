"""Remembers in which generation of its thread each run began, so that the server can refuse it after a deletion.

LangGraph does not tell a saver which run a write belongs to. A run is therefore followed along its checkpoint ids: the
one that it read, and each that it derives from that, whether or not the server has stored it.
"""

import threading
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass

_MAX_CHECKPOINTS = 100_000
LATEST = ""
"""In place of a checkpoint id: the run of a thread that began last in this process."""


@dataclass
class Run:
    generation: str | None = None
    """None until the server has named it: a new thread has none before its first put."""


class Runs:
    """The run of each recently used checkpoint."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._runs: OrderedDict[tuple[str, str], Run] = OrderedDict()

    def find(self, thread: str, checkpoint_ids: Iterable[str]) -> Run:
        """Return the run of the first of the checkpoints that is known, or a new one."""
        with self._lock:
            return next((self._runs[thread, one] for one in checkpoint_ids if (thread, one) in self._runs), Run())

    def add(self, thread: str, checkpoint_id: str, run: Run) -> None:
        with self._lock:
            self._runs[thread, checkpoint_id] = run
            self._runs.move_to_end((thread, checkpoint_id))
            if len(self._runs) > _MAX_CHECKPOINTS:
                self._runs.popitem(last=False)
