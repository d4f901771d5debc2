"""Export, erasure and streaming routes, with both clients, against a real server and scripted replies."""

import asyncio
import base64
import inspect
import json
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
import servers
from test_client import typed
from test_tutorial import blocks

import memory_graph
from memory_graph import AsyncClient, Client, types

Call = Callable[..., Any]


@pytest.fixture(params=[Client, AsyncClient])
def call(request: pytest.FixtureRequest) -> Call:
    """Return a function that calls a method of a new client. It reads a stream into `into`."""

    def run(url: str, method: str, *args: Any, into: Any = None, **options: Any) -> Any:
        async def main() -> Any:
            client = request.param(url, timeout=120)
            try:
                result = getattr(client, method)(*args, **options)
                if inspect.isasyncgen(result):
                    async for message in result:
                        into.append(message)
                elif inspect.isgenerator(result):
                    into.extend(result)
                return await result if inspect.iscoroutine(result) else result
            finally:
                if closed := client.close():
                    await closed

        return asyncio.run(main())

    return run


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Run a server with a vault."""
    home = tmp_path_factory.mktemp("privacy")
    (home / "vault").mkdir()
    subprocess.run([os.environ["MEMORY_GRAPH_BINARY"], "secrets", "create", home / "key"], check=True)
    vault = ("--vault-url", f"file://{home}/vault", "--archive-key-file", str(home / "key"))
    with servers.memory_graph("dev", "--data-dir", str(home / "data"), *servers.DEV[2:], *vault) as address:
        yield address


def record(url: str, user: str, count: int = 1) -> str:
    """Record a session for each of a user's questions, and return the id of the last."""
    calls = [
        {"session_key": f"{user}-{n}", "session_metadata": {"user_id": user}, "input": f"Ask {user}-{n}", "output": "A"}
        for n in range(count)
    ]
    with Client(url, timeout=120) as graph:
        for start in range(0, count, 100):
            results = graph.request("POST", "/v1/calls:batch", calls=calls[start : start + 100])["results"]
    return results[-1]["call"]["session_id"]


def questions(reply: Any) -> set[str]:
    return set(re.findall(r"Ask ([\w-]+)", json.dumps(reply)))


def test_a_long_export_is_whole_and_only_the_users(call: Call, own: str, key: str) -> None:
    record(own, key, 300)
    record(own, key + "x")
    want = {f"{key}-{n}" for n in range(300)}
    assert questions(typed(types.Export, call(own, "export", user=key))) == want
    streamed: list[Any] = []
    call(own, "stream", "GET", "/v1/export", user=key, into=streamed)
    assert len(streamed) > 1 and questions(streamed) == want
    assert call(own, "request", "GET", "/v1/export", user=key) == {"messages": streamed}
    assert questions(call(own, "export", session_keys=f"{key}-7")) == {f"{key}-7"}
    assert call(own, "export", user=key + "-nobody")["nodes"] == []


@pytest.mark.parametrize("selection", [{}, {"user": None}, {"user": ""}, {"session_ids": []}])
def test_a_missing_user_selects_nobody(selection: Any, call: Call, own: str) -> None:
    with pytest.raises(ValueError, match="export needs"):
        call(own, "export", **selection)
    with pytest.raises((ValueError, memory_graph.InvalidArgument)):
        call(own, "erase", **selection)


def test_an_export_leaves_out_the_sessions_with_other_users(call: Call, own: str, key: str) -> None:
    with Client(own) as graph:
        for user in (key, f"{key}-other"):
            fields = {"session_key": key, "session_metadata": {"user_id": user}, "input": user, "output": "A"}
            session_id = graph.request("POST", "/v1/calls", **fields)["session_id"]
    with pytest.raises(memory_graph.FailedPrecondition, match=session_id):
        call(own, "export", user=key)
    accepted = call(own, "export", user=key, omit_shared=True)
    assert accepted["shared_session_ids"] == [session_id]
    assert f"{key}-other" not in str(accepted)


def test_an_erasure_is_finished_only_with_a_decision(call: Call, own: str, key: str) -> None:
    question = f"My landlord kept the deposit {key}, can I sue him for it?"
    with Client(own) as graph:
        graph.request("POST", "/v1/calls", session_metadata={"user_id": key}, input=question, output="A")
        graph.request("POST", "/v1/calls", input=f"Write a title for: {question}", output="Deposit")
    first = call(own, "erase", user=key)
    assert (first["state"], first["undecided"]) == ("incomplete", 1)
    with pytest.raises(memory_graph.InvalidArgument, match="undecided"):
        call(own, "erase", finish={"erasure_id": first["erasure_id"]})
    second = call(own, "erase", finish={"erasure_id": first["erasure_id"], "erase_unnamed": True})
    assert (second["state"], second["finishes"], second["kept"]) == ("done", first["erasure_id"], 0)


def test_an_export_does_not_silently_lack_archived_sessions(call: Call, own: str, key: str) -> None:
    call(own, "request", "POST", f"/v1/sessions/{record(own, key, 2)}/archive", {})
    with pytest.raises(memory_graph.FailedPrecondition, match="include_archives"):
        call(own, "export", user=key)
    partial = call(own, "export", user=key, omit_archives=True)
    assert (partial["sessions_archived"], questions(partial)) == (1, {f"{key}-0"})
    assert questions(call(own, "export", user=key, include_archives=True)) == {f"{key}-0", f"{key}-1"}


def test_an_erasure_is_awaited(call: Call, own: str, key: str) -> None:
    record(own, key)
    other = key[::-1]  # a question that began like hers would be listed as a quote
    record(own, other)
    erasure = typed(types.Erasure, call(own, "erase", user=key))
    assert (erasure["state"], erasure["sessions"]) == ("done", 1) and json.loads(erasure["receipt"])["receipt"]
    assert call(own, "get_erasure", erasure["erasure_id"]) == erasure
    assert [len(questions(call(own, "export", user=user))) for user in (key, other)] == [0, 1]
    with pytest.raises(memory_graph.NotFound):
        call(own, "erase", user=key + "-nobody")


def test_the_example_of_the_guide_keeps_a_valid_receipt(own: str, tmp_path: Path, monkeypatch: Any) -> None:
    page = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "docs/privacy/erasure.md").read_text(encoding="utf-8")
    record(own, "ada")
    monkeypatch.chdir(tmp_path)
    exec("".join(blocks(page, "python")).replace("localhost:50051", own), {})
    assert questions(json.loads(Path("ada.json").read_text())) == {"ada-0"}
    verify = ["erase", "verify", "receipt.json", "--user", "ada", "--address", own]
    subprocess.run([os.environ["MEMORY_GRAPH_BINARY"], *verify], check=True)


def test_an_endless_stream_yields_at_once(graph: Client, key: str) -> None:
    graph.record_call("Hi", "Hello.", session_key=key)
    with closing(graph.stream("GET", "/v1/events", from_beginning=True)) as events:
        assert next(events)["id"]


@contextmanager
def replying(kind: str, *replies: str) -> Iterator[tuple[str, list[str]]]:
    """Yield a server that sends the replies in turn and then repeats the last, and the paths that it was asked for."""
    paths: list[str] = []

    class Scripted(servers.Model):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            paths.append(self.path)
            self.send_response(200)
            self.send_header("Content-Type", kind)
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            reply = replies[min(len(paths), len(replies)) - 1]
            for start in range(0, len(reply), 5):
                self.chunk(reply[start : start + 5])
            self.chunk("")

        do_GET = do_POST

    with servers.model(Scripted) as address:
        yield address, paths


def failure(status: str) -> str:
    return json.dumps({"error": {"status": status, "reason": "SCRIPTED", "message": "it failed"}}) + "\n"


@pytest.mark.parametrize("end", [failure("UNAVAILABLE"), '{"n": '])
def test_a_stream_is_repeated_only_before_its_first_message(end: str, call: Call) -> None:
    with replying("application/x-ndjson", failure("UNAVAILABLE"), ' {"n": 1}\n' + end) as (address, paths):
        got: list[Any] = []
        with pytest.raises(memory_graph.Unavailable):
            call(address, "stream", "GET", "/v1/nodes:stream", into=got)
    assert (got, len(paths)) == ([{"n": 1}], 2)


def test_a_failed_stream_is_no_reply(call: Call) -> None:
    with replying("application/x-ndjson", '{"nodes": []}\n' + failure("ABORTED") + " ") as (address, _):
        with pytest.raises(memory_graph.Aborted, match="it failed"):
            call(address, "request", "GET", "/v1/export")
        with pytest.raises(memory_graph.Aborted, match="it failed"):
            call(address, "export", user="ada")


def test_an_erasure_ends_with_its_time_whatever_its_state(call: Call) -> None:
    running = {"erasure_id": "e", "state": "purging", "problem": "a member is down"}
    ended = running | {"state": "incomplete", "finished_at": "2026-01-01T00:00:00Z"}
    ended["receipt"] = base64.b64encode('"é"'.encode()).decode()
    with replying("application/json", *map(json.dumps, (running, running, ended))) as (address, paths):
        assert call(address, "erase", user="ada") == ended | {"receipt": '"é"'}
    assert paths == ["/v1/erasures", "/v1/erasures/e", "/v1/erasures/e"]
    with replying("application/json", json.dumps(running)) as (address, paths):
        assert call(address, "erase", user="ada", wait=False)["state"] == "purging" and len(paths) == 1
        with pytest.raises(memory_graph.DeadlineExceeded, match="a member is down") as caught:
            call(address, "erase", user="ada", wait_timeout=0.01)
    assert caught.value.metadata == {"erasure_id": "e"}
