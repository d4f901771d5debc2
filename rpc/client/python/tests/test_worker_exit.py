"""A worker process that ends without exit handlers still sends its queue."""

import subprocess
import sys

from memory_graph import Client

# A child of Celery's pool sends the signal worker_process_shutdown, and then calls os._exit.
WORKER = """
import os, sys, types
import memory_graph, openai

receivers = []
signal = types.SimpleNamespace(connect=receivers.append)
sys.modules["celery.signals"] = types.SimpleNamespace(worker_process_shutdown=signal)
url, model, key = sys.argv[1:]
recorder = memory_graph.Recorder(memory_graph.Client(url), exit_timeout=120)
client = memory_graph.wrap(openai.OpenAI(base_url=model, api_key="none"), recorder)
with memory_graph.session(key):
    client.chat.completions.create(model="m", messages=[{"role": "user", "content": "q-1"}])
(receiver,) = receivers
receiver(signal=signal, sender=None, pid=os.getpid(), exitcode=0)
os._exit(0)
"""


def test_a_celery_child_sends_its_queue(graph: Client, url: str, model: str, key: str) -> None:
    subprocess.run([sys.executable, "-c", WORKER, url, model, key], check=True)
    assert len(graph.request("GET", "/v1/calls", session_key=key)["calls"]) == 1
