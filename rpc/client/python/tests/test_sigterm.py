"""SIGTERM sends the queue, and otherwise does what it would have done."""

import subprocess
import sys
from signal import SIGTERM

import pytest

from memory_graph import Client

# It captures a call without a provider's SDK, whose import would take most of the time.
PROGRAM = """
import ctypes, json, multiprocessing, os, signal, sys, threading, time, uuid
import memory_graph
from memory_graph._capture import Capture, Target

url, key = sys.argv[1:]
memory_graph._recorder.POLL_SECONDS = 600  # only a flush sends
target = Target(memory_graph.Recorder(memory_graph.Client(url), exit_timeout=120), {"session_key": key})
fork = multiprocessing.get_context("fork")

def ask(*_):
    request = {"model": "m", "messages": [{"role": "user", "content": uuid.uuid4().hex}]}
    capture = Capture(target, json.dumps(request).encode())
    capture.complete(b'{"choices": [{"message": {"role": "assistant", "content": "Yes."}}]}')

def ask_in_thread():
    thread = threading.Thread(target=ask)
    thread.start()
    thread.join()

def terminate():
    os.kill(os.getpid(), signal.SIGTERM)
"""
POOL = """
with fork.Pool(2) as pool:
    pool.map(ask, range(6))
"""
# Locking a mutex twice blocks in C, where Python runs no handler.
IN_C = """
ask()
lock, mutex = ctypes.CDLL(None).pthread_mutex_lock, ctypes.create_string_buffer(64)
lock(mutex)
threading.Timer(0.05, terminate).start()
lock(mutex)
"""
NEW_CHILDREN = """
ask()
for _ in range(5):
    child = fork.Process(target=time.sleep, args=[600])
    child.start()
    child.terminate()
    child.join()
    assert child.exitcode == -signal.SIGTERM
"""
LATER_HANDLER = """
ask()
def handle(*args):
    signal.signal(signal.SIGTERM, lambda *_: None)
    previous(*args)
    signal.signal(signal.SIGTERM, previous)
previous = signal.signal(signal.SIGTERM, handle)
terminate()
sys.exit(7)
"""
CASES = {
    "no handler": ("ask(); terminate(); os._exit(1)", -SIGTERM, 1),
    "a pool": (POOL, 0, 6),
    "a call in a thread": ("ask_in_thread(); terminate(); time.sleep(600)", -SIGTERM, 1),
    "a call in a thread, and then the end": ("ask_in_thread(); terminate()", -SIGTERM, 1),
    "the main thread in C": (IN_C, -SIGTERM, 1),
    "children that have just begun": (NEW_CHILDREN, 0, 1),
    "an earlier handler": ("signal.signal(signal.SIGTERM, lambda *_: sys.exit(7)); ask(); terminate()", 7, 1),
    "a later handler": (LATER_HANDLER, 7, 1),
    "an ignored signal": ("signal.signal(signal.SIGTERM, signal.SIG_IGN); ask(); terminate()", 0, 1),
}


@pytest.mark.parametrize(("body", "status", "calls"), CASES.values(), ids=CASES)
def test_sigterm_loses_no_call(body: str, status: int, calls: int, graph: Client, url: str, key: str) -> None:
    assert subprocess.run([sys.executable, "-c", PROGRAM + body, url, key], timeout=300).returncode == status
    assert len(graph.request("GET", "/v1/calls", session_key=key)["calls"]) == calls
