"""After a graceful stop, uvicorn raises its signal again. By default that ends the process without exit handlers.

A signal handler cannot intervene: uvicorn restores the one that it found, often before the application was imported.
"""

import signal
import sys
from collections.abc import Callable
from typing import Any


class _Signal:
    """Stands in for the module `signal`, in uvicorn's server only."""

    def __init__(self, at_exit: Callable[[], None]) -> None:
        self._at_exit = at_exit

    def __getattr__(self, name: str) -> Any:
        return getattr(signal, name)

    def raise_signal(self, number: int) -> None:
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, signal.SIG_IGN)  # a supervisor may repeat what its process group has received
            try:
                self._at_exit()
            finally:
                signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)


def before_termination(at_exit: Callable[[], None]) -> None:
    server = sys.modules.get("uvicorn.server")
    if getattr(server, "signal", None) is signal:
        vars(server)["signal"] = _Signal(at_exit)
