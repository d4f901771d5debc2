"""Requests that wrap one client, and the stop of a real web server."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from pathlib import Path
from typing import Any

import httpx2
import pytest
from test_wrap import run, sdk

import memory_graph
from memory_graph import Client, wrap

USERS = ["ada", "bob", "cy"]


class App:
    def __init__(self, name: str, model: str, graph: Client, key: str) -> None:
        self.name, self.graph, self.key = name, graph, key
        self.client = sdk(name, model)

    def login(self, user: str | None) -> Any:
        return wrap(self.client, self.graph, session_key=user and self.key + user, metadata={"user_id": user})

    def ask(self, text: str | None, client: Any = None) -> None:
        run(self.name, client or self.client, False, f"q-{self.key}-{text}")

    def users(self, texts: list[Any]) -> list[str | None]:
        assert memory_graph.flush(120)
        sessions = [self.graph.get_context(f"q-{self.key}-{text}")["session_id"] for text in texts]
        return [self.graph.get_session(session)["metadata"].get("user_id") for session in sessions]


@pytest.fixture
def app(request: pytest.FixtureRequest, model: str, graph: Client, key: str) -> App:
    return App(getattr(request, "param", "openai chat"), model, graph, key)


def in_thread(function: Any, *args: Any) -> None:
    thread = threading.Thread(target=function, args=args)
    thread.start()
    thread.join()


def concurrently(handle: Any, users: list[Any]) -> None:
    async def main() -> None:
        barrier = asyncio.Barrier(len(users))
        await asyncio.gather(*(handle(user, barrier) for user in users))

    asyncio.run(main())


@pytest.mark.parametrize("app", ["openai chat", "openai copy", "anthropic copy", "google generate"], indirect=True)
def test_concurrent_tasks_keep_their_users(app: App, caplog: pytest.LogCaptureFixture) -> None:
    async def handle(user: str | None, barrier: asyncio.Barrier) -> None:
        assert app.login(user) is app.client
        await barrier.wait()
        await asyncio.to_thread(app.ask, user)

    app.login("startup")
    concurrently(handle, [None, *USERS])
    assert app.users([None, *USERS]) == [None, *USERS] and "no user" not in caplog.text


def test_concurrent_threads_keep_their_users(app: App) -> None:
    barrier = threading.Barrier(len(USERS))

    def handle(user: str) -> None:
        app.login(user)
        barrier.wait()
        app.ask(user)

    with ThreadPoolExecutor(len(USERS)) as pool:
        list(pool.map(handle, USERS))
    assert app.users(USERS) == USERS


@pytest.mark.parametrize("at_startup", [False, True])
def test_a_call_of_any_request_has_no_user(app: App, at_startup: bool, caplog: pytest.LogCaptureFixture) -> None:
    async def handle(user: str, barrier: asyncio.Barrier) -> None:
        await asyncio.to_thread(app.login, user)
        await barrier.wait()
        app.ask(user)

    caplog.set_level("DEBUG", "memory_graph")
    if at_startup:
        app.login(None)
    concurrently(handle, USERS)
    with memory_graph.session(app.key, metadata={"user_id": "dan"}):
        app.ask("dan")
    assert app.users([*USERS, "dan"]) == [None, None, None, "dan"] and caplog.text.count("has no user") == 3


def test_a_call_of_any_tenant_is_dropped(app: App, url: str, caplog: pytest.LogCaptureFixture) -> None:
    async def handle(tenant: str, barrier: asyncio.Barrier) -> None:
        wrap(app.client, Client(url, tenant=tenant))
        await barrier.wait()

    concurrently(handle, USERS)
    app.ask("lost")
    assert "tenant is unknown" in caplog.text


@pytest.mark.parametrize("first", [[], [None], ["startup"]])
@pytest.mark.parametrize("where", ["here", "task", "thread", "before a worker"])
def test_wrapping_in_sequence_replaces_the_user(app: App, where: str, first: list[Any]) -> None:
    async def login(user: str) -> None:
        app.login(user)

    async def main() -> None:
        for user in first:
            app.login(user)
        for user in USERS:
            if where == "thread":
                in_thread(copy_context().run, app.login, user)
            else:
                await (asyncio.create_task(login(user)) if where == "task" else login(user))
            if where == "before a worker":
                await asyncio.get_running_loop().run_in_executor(None, app.ask, user)
            else:
                app.ask(user)

    asyncio.run(main())
    assert app.users(USERS) == USERS


def test_a_script_may_wrap_in_one_thread_after_another(app: App) -> None:
    app.login("startup")
    for user in USERS:
        in_thread(app.login, user)
        app.ask(user)
    assert app.users(USERS) == USERS


def test_a_copy_keeps_its_user(app: App) -> None:
    copies = {user: app.login(user).with_options() for user in USERS}
    wrap(app.client.with_options(), app.graph, metadata={"user_id": "dan"})
    for user, copy in copies.items():
        app.ask(user, copy)
    app.ask("original")
    assert app.users([*USERS, "original"]) == [*USERS, "cy"]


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
