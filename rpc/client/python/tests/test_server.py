"""The stop of a real web server."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import httpx2
import pytest

from memory_graph import Client

APP = """
import os, memory_graph, openai
memory_graph._recorder.POLL_SECONDS = 600  # only a flush sends
recorder = memory_graph.Recorder(memory_graph.Client(os.environ["GRAPH"]), exit_timeout=120)
llm = memory_graph.wrap(openai.AsyncOpenAI(api_key="none", base_url=os.environ["MODEL"]), recorder)
async def app(scope, receive, send):
    await llm.chat.completions.create(model="m", messages=[{"role": "user", "content": scope["path"]}])
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body"})
"""
SERVE = """
import signal, socket, sys, uvicorn
signal.signal(signal.SIGTERM, {handler})
uvicorn.Server(uvicorn.Config("app:app", lifespan="off")).run([socket.socket(fileno={descriptor})])
"""


@pytest.mark.parametrize(("handler", "status"), [("signal.SIG_DFL", -signal.SIGTERM), ("lambda *_: sys.exit(7)", 7)])
def test_uvicorn_sends_the_queue_when_it_stops(
    handler: str, status: int, url: str, model: str, graph: Client, key: str, tmp_path: Path
) -> None:
    (tmp_path / "app.py").write_text(APP)
    env = os.environ | {"GRAPH": url, "MODEL": model}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-c", SERVE.format(handler=handler, descriptor=listener.fileno())]
        with subprocess.Popen(command, cwd=tmp_path, env=env, pass_fds=[listener.fileno()]) as server:
            try:
                httpx2.get(f"http://127.0.0.1:{listener.getsockname()[1]}/q-{key}", timeout=120).raise_for_status()
            finally:
                server.terminate()
    assert server.returncode == status
    assert graph.get_context(f"q-{key}")["messages"][0]["content"] == f"/q-{key}"
