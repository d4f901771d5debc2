"""SIGTERM skips exit handlers. If nothing else handles it, this module runs one, and then lets the signal take effect.

Python's handler stops the application at once, but only the main thread can install and run it. That thread may be in
C code, or miss the signal while it begins to wait for a lock, as the workers of a Pool do. So a thread waits for the
signal too. `faulthandler` wakes it: unlike the wakeup descriptor, it is silent once the application has a handler.
"""

import atexit
import faulthandler
import os
import selectors
import signal
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from signal import SIG_DFL, SIGTERM

_MAIN_THREAD_SECONDS = 0.1  # the head start of Python's handler

# The module `signal` does not see the handlers of C code, and changes none outside the main thread.
try:
    import ctypes

    _get_handler = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))
    _set_handler = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_int, ctypes.c_size_t)(("PyOS_setsig", ctypes.pythonapi))
    _SUPPORTED = hasattr(faulthandler, "register")
except ImportError, AttributeError:
    _SUPPORTED = False


class _Hook:
    def __init__(self, at_exit: Callable[[], None]) -> None:
        self._at_exit = at_exit
        self._reader, self._writer = socket.socketpair()
        self._writer.setblocking(False)
        self._address: int | None = None  # of the C handler
        threading.Thread(target=self._watch, name="memory-graph-sigterm", daemon=True).start()

    def install(self) -> None:
        faulthandler.unregister(SIGTERM)  # the application may have replaced an earlier registration
        _set_handler(SIGTERM, SIG_DFL)
        try:
            signal.signal(SIGTERM, self._handle)
        except ValueError:  # this is not the main thread
            faulthandler.register(SIGTERM, self._writer.fileno(), all_threads=False)
        else:
            faulthandler.register(SIGTERM, self._writer.fileno(), all_threads=False, chain=True)
            signal.siginterrupt(SIGTERM, True)
        self._address = _get_handler(SIGTERM)

    def remove(self) -> None:
        if _get_handler(SIGTERM) == self._address or signal.getsignal(SIGTERM) == self._handle:
            signal.signal(SIGTERM, SIG_DFL)
        self._reader.close()
        self._writer.close()

    def _handle(self, _number: int, _frame: object) -> None:
        if signal.getsignal(SIGTERM) == self._handle:  # else a later handler calls its predecessor, and decides
            self._terminate()

    def _watch(self) -> None:
        with suppress(OSError):
            if self._reader.recv(1, socket.MSG_PEEK):
                time.sleep(_MAIN_THREAD_SECONDS)
                self._terminate()

    def terminate_if_signalled(self) -> None:
        with selectors.DefaultSelector() as selector:
            selector.register(self._reader, selectors.EVENT_READ)
            if selector.select(0):
                self._terminate()

    def _terminate(self) -> None:
        try:
            self._at_exit()
        finally:
            _set_handler(SIGTERM, SIG_DFL)
            os.kill(os.getpid(), SIGTERM)


_hook: _Hook | None = None
_installing = threading.Lock()
_forking = threading.local()


def before_termination(at_exit: Callable[[], None]) -> None:
    global _hook
    if not _SUPPORTED or os.getpid() == 1:  # the first process of a container ignores the signal
        return
    if _get_handler(SIGTERM) == SIG_DFL and _installing.acquire(blocking=False):
        try:
            with suppress(OSError):  # no descriptor is free
                _hook = _hook or _Hook(at_exit)
                _hook.install()
        finally:
            _installing.release()


@atexit.register
def _at_exit() -> None:
    """A program that ends before the thread has terminated it still gets the status of the signal."""
    if _hook:
        with suppress(OSError):
            _hook.terminate_if_signalled()


def _before_fork() -> None:
    """Delay the signal until the child has removed the hook, which would pass it to the parent."""
    _forking.blocks = _hook is not None and SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, [SIGTERM])


def _after_fork() -> None:
    if vars(_forking).pop("blocks", False):
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [SIGTERM])


def _in_child() -> None:
    global _hook, _installing
    if _hook:
        _hook.remove()
    _hook, _installing = None, threading.Lock()
    _after_fork()


if _SUPPORTED:
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)
