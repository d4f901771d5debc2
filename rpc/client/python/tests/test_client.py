import asyncio
import itertools
import os
import signal
import socket
import subprocess
import sys
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, get_type_hints

import pytest
import servers

import memory_graph
from memory_graph import AsyncClient, Client, types


def typed(kind: Any, reply: Any) -> Any:
    """Check a reply against its declared type, which is written by hand."""
    assert kind.__required_keys__ <= reply.keys()
    for name, member in get_type_hints(kind).items():
        if member in (int, str, bool) and name in reply:
            assert type(reply[name]) is member, name
    return reply


def test_a_call_is_recorded_read_found_and_counted(graph: Client, key: str) -> None:
    question = [{"role": "user", "content": f"Is {key} raining?"}]
    call_id, metadata, usage = f"../{key} ?#%", {"the user": key + "&"}, {"prompt_tokens": 3, "completion_tokens": 2}
    call = graph.record_call(question, "No.", session_key=key, call_id=call_id, session_metadata=metadata, usage=usage)
    typed(types.RecordedCall, call)
    assert typed(types.Context, graph.get_context(call_id))["messages"] == question
    hit = typed(types.SearchPage, graph.search(key, matches_only=True))["hits"][0]
    assert typed(types.SearchHit, hit)["node"] == graph.get_node(call["prompt_id"])
    totals = typed(types.Usage, graph.usage("model", metadata=metadata, after=datetime.now() - timedelta(hours=1)))
    assert typed(types.UsageRow, totals["rows"][0])["total_tokens"] == 5
    assert call["prompt_id"] in [node["id"] for node in typed(types.Provenance, graph.provenance(call_id))["nodes"]]
    edge_types = ["EDGE_TYPE_RESPONDS_TO", "EDGE_TYPE_BELONGS_TO"]
    walk = graph.provenance(
        call["prompt_id"], direction="both", edge_types=edge_types, node_types=["NODE_TYPE_RESPONSE"]
    )
    assert [node["id"] for node in walk["nodes"]] == [call["prompt_id"], call["response_id"]]
    assert len(graph.provenance(call_id, filters={"status": "failed"})["nodes"]) == 1
    page = typed(types.SessionPage, graph.list_sessions(session_key=key))
    assert page["sessions"] == [typed(types.SessionSummary, graph.get_session(call["session_id"]))]
    assert len(graph.request("GET", "/v1/session-summaries", params={"metadata": metadata})["sessions"]) == 1
    assert not typed(types.Session, graph.close_session(call["session_id"]))["is_active"]
    graph.delete_session(call["session_id"])
    with pytest.raises(memory_graph.NotFound):
        graph.get_session(call["session_id"])


def test_errors_name_the_field(graph: Client) -> None:
    with pytest.raises(memory_graph.InvalidArgument, match="model") as caught:
        graph.record_call("hi", model="m" * 300)
    assert (caught.value.field, caught.value.may_have_happened) == ("model", False)
    with pytest.raises(memory_graph.InvalidArgument, match="limt"):
        graph.search("a", limt=3)


@pytest.mark.parametrize("address", ["", "ftp://a", "a:port", "http://user:secret@a", "graph.invalid:50051"])
def test_bad_addresses_and_keys_in_plaintext_are_refused(address: str) -> None:
    with pytest.raises(ValueError):
        Client(address, api_key="key")


def test_credentials_come_from_the_environment(key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with servers.memory_graph(*servers.DEV, API_KEYS=key) as address:
        monkeypatch.setenv("MEMORY_GRAPH_ADDRESS", address)
        with pytest.raises(memory_graph.Unauthenticated):
            Client().create_session()
        monkeypatch.setenv("MEMORY_GRAPH_API_KEY", key)
        assert Client().create_session()["is_active"]


def test_a_key_file_is_read_as_windows_saves_it(key: str, monkeypatch, tmp_path) -> None:
    file = tmp_path / "key.txt"
    monkeypatch.setenv("MEMORY_GRAPH_API_KEY_FILE", str(file))
    with servers.memory_graph(*servers.DEV, API_KEYS=key) as address:
        for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
            file.write_bytes(f"\ufeff{key}\r\n".encode(encoding))
            assert Client(address).create_session()["is_active"]
        for content in (key.encode("utf-16-le"), b"cl\xe9"):
            file.write_bytes(content)
            with pytest.raises(ValueError, match=r"key\.txt .* save it as UTF-8"):
                Client(address)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_write_whose_reply_is_lost_takes_effect_once(kind: Any, url: str, graph: Client, key: str) -> None:
    replies = itertools.count()
    with servers.refusing() as down, servers.proxy(url, lambda _: next(replies) < 3) as lossy:
        reply = kind([down, lossy], timeout=120).create_session({"test": key})
        session = asyncio.run(reply) if kind is AsyncClient else reply
    assert [found["id"] for found in graph.list_sessions(metadata={"test": key})["sessions"]] == [session["id"]]


def test_a_failed_write_says_whether_it_may_have_happened(url: str, graph: Client, key: str) -> None:
    with servers.refusing() as down, pytest.raises(memory_graph.Unavailable, match=down) as caught:
        Client(down, timeout=0.2).create_session()
    assert not caught.value.may_have_happened
    with servers.proxy(url, lambda _: True) as lossy, pytest.raises(memory_graph.MemoryGraphError) as lost:
        Client(lossy, timeout=1).create_session({"test": key})
    assert lost.value.may_have_happened
    graph.create_session({"test": key}, idempotency_key=lost.value.idempotency_key)
    assert len(graph.list_sessions(metadata={"test": key})["sessions"]) == 1


@pytest.mark.parametrize("path", ["/v1/cluster/snapshot", "/v1/sessions/s/restore"])
def test_a_write_without_a_key_is_not_repeated(url: str, path: str) -> None:
    replies = itertools.count()
    with servers.proxy(url, lambda _: next(replies) < 1) as lossy, pytest.raises(memory_graph.Unavailable):
        Client(lossy).request("POST", path)


def test_a_price_update_whose_reply_is_lost_is_repeated(url: str, key: str) -> None:
    replies = itertools.count()
    price = {"model": key, "input": 1, "output": 2}
    with servers.proxy(url, lambda _: next(replies) < 1) as lossy:
        table = Client(lossy).request("POST", "/v1/prices", {"prices": [price]})
    assert [row["output"] for row in table["prices"] if row["model"] == key] == [2]


def test_a_silent_node_is_left(url: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = Client([f"127.0.0.1:{silent.getsockname()[1]}", url], attempt_timeout=0.2, timeout=120)
        client._nodes.current = 0
        assert client.create_session()["is_active"]


def test_events_from_now_on_miss_nothing_before_the_first_one(url: str, graph: Client, key: str) -> None:
    created: list[str] = []

    def cuts(data: bytes) -> bool:
        if not created:  # the greeting, whose id the stream resumes from
            created.append(graph.create_session()["id"])
        elif b"data:" in data and len(created) == 1:
            created.append(graph.create_session()["id"])
            return True
        return False

    async def read(address: str) -> list[Any]:
        async with AsyncClient(address) as client:
            events = client.events(event_types=["EVENT_TYPE_SESSION_CREATED"])
            return [await anext(events), await anext(events), await events.aclose()]

    with servers.proxy(url, cuts) as lossy:
        first, second, _ = asyncio.run(asyncio.wait_for(read(lossy), 120))
    assert created[0] in typed(types.Event, first)["payload"] and created[1] in second["payload"]
    with pytest.raises(memory_graph.InvalidArgument, match="after_event_id"):
        next(graph.events("nonsense"))


def test_writes_and_events_outlive_each_node(tmp_path: Path) -> None:
    with servers.memory_graph("cluster", "local", "--any-port", "--restart-after", "1s", "--dir", str(tmp_path)) as all:
        client = Client(all, timeout=120)
        events = client.events(from_beginning=True, event_types=["EVENT_TYPE_SESSION_CREATED"])
        for node in ("n1", "n2", "n3", None):
            assert client.create_session()["id"] in next(events)["payload"]
            if node:
                os.kill(int((tmp_path / node / "pid").read_text()), signal.SIGKILL)
        assert len(client.list_sessions()["sessions"]) == 4
        events.close()


def test_the_package_installs_from_a_git_url(url: str, tmp_path: Path) -> None:
    checkout = Path(os.environ["MEMORY_GRAPH_CHECKOUT"])
    assert checkout not in Path(memory_graph.__file__).parents, "these tests are for the installed wheel"
    if not (checkout / ".git").exists():
        pytest.skip("the source is not a git checkout")
    source = f"git+{checkout.as_uri()}#subdirectory=rpc/client/python"
    subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--target", tmp_path, source], check=True)
    program = f"import memory_graph; memory_graph.Client({url!r}).create_session()"
    subprocess.run([sys.executable, "-S", "-c", program], env={"PYTHONPATH": str(tmp_path)}, cwd=tmp_path, check=True)


def test_a_url_may_have_a_path() -> None:
    with servers.memory_graph(*servers.DEV, "--base-path", "/tools/graph") as address:
        with Client(f"http://{address}/tools/graph/") as graph:
            graph.record_call("Is it raining?", "No.", call_id="below")
            assert graph.get_context("below")["messages"]
        with Client(f"http://{address}/other") as graph, pytest.raises(Exception, match="/other/v1/"):
            graph.get_context("below")
