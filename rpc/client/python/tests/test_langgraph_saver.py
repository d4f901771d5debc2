import asyncio
import itertools
import operator
import os
import random
import signal
import ssl
import subprocess
import sys
import uuid
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated, Any, TypedDict

import httpx2
import pytest
import servers
from langchain_core.messages import AIMessage
from langgraph.channels import DeltaChannel
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.config import get_store
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.store.base import BaseStore
from langgraph.types import Command, Send, interrupt

import memory_graph
from memory_graph import Client, _retry
from memory_graph.langgraph import MemoryGraphSaver, MemoryGraphStore, _blobs, _io


def thread(name: Any, **more: Any) -> Any:
    return {"configurable": {"thread_id": name, **more}}


def stored_bytes(graph: Client) -> int:
    return int(graph.request("GET", "/v1/tenant-usage")["stored_bytes"])


def one_node(state: Any, node: Any, saver: Any, **options: Any) -> Any:
    return StateGraph(state).add_node("node", node).add_edge(START, "node").compile(saver, **options)


def text(seed: Any, size: int) -> str:
    return random.Random(seed).randbytes(size // 2).hex()


def chat(saver: Any) -> Any:
    return one_node(MessagesState, lambda s: {"messages": AIMessage(text(len(s["messages"]), 1000))}, saver)


class Value(TypedDict):
    value: Any


def test_conformance(graph: Client) -> None:
    @checkpointer_test(name="MemoryGraphSaver")
    async def saver() -> AsyncIterator[MemoryGraphSaver]:
        yield MemoryGraphSaver(graph)

    results = asyncio.run(validate(saver)).results.values()
    assert [failure for result in results for failure in result.failures] == []
    assert sum(result.tests_passed for result in results) == 81


def test_an_interrupted_agent_resumes_after_the_leader_is_killed(tmp_path: Path) -> None:
    def agent(url: str) -> Any:
        def ask(state: MessagesState, store: BaseStore) -> Any:
            store.put(("users", "ada"), "order", {"item": state["messages"][0].content})
            return {"messages": AIMessage("Shall I order it?")}

        def act(state: MessagesState, store: BaseStore) -> Any:
            answer = interrupt("approve?")
            return {"messages": AIMessage(f"{answer}: {store.search(('users',), query='tea')[0].value['item']}")}

        client = Client(url, timeout=120)
        steps = StateGraph(MessagesState).add_sequence([ask, act]).add_edge(START, "ask")
        return steps.compile(MemoryGraphSaver(client), store=MemoryGraphStore(client))

    with servers.memory_graph("cluster", "local", "--any-port", "--restart-after", "1h", "--dir", str(tmp_path)) as all:
        assert agent(all).invoke({"messages": "green tea"}, thread("t"))["__interrupt__"][0].value == "approve?"
        leader = Client(all).request("GET", "/v1/cluster")["leader"]
        os.kill(int((tmp_path / leader.split("-")[0] / "pid").read_text()), signal.SIGKILL)
        messages = asyncio.run(agent(all).ainvoke(Command(resume="ordered"), thread("t")))["messages"]
        assert [message.content for message in messages] == ["green tea", "Shall I order it?", "ordered: green tea"]
        assert Client(all).request("GET", "/v1/cluster")["leader"] not in (leader, "")


def test_a_conversation_is_stored_once_and_sent_once(url: str, graph: Client, key: str) -> None:
    before, agent = stored_bytes(graph), chat(MemoryGraphSaver(graph))
    for n in range(100):
        agent.invoke({"messages": [("user", text(-n - 1, 1000))]}, thread(key))
    assert stored_bytes(graph) - before < 1_000_000

    received: list[int] = []
    with servers.proxy(url, lambda data: bool(received.append(len(data)))) as counted:
        other = chat(MemoryGraphSaver(Client(counted, timeout=120)))
        assert other.get_state(thread(key)).values == agent.get_state(thread(key)).values
        assert sum(received) > 200_000
        received.clear()
        agent.invoke({"messages": "one more"}, thread(key))
        assert len(other.get_state(thread(key)).values["messages"]) == 202
        assert sum(received) < 100_000
    assert len(list(agent.get_state_history(thread(key)))) == 303


def test_pruning_frees_content_and_other_processes_recover(graph: Client, key: str) -> None:
    before, agent = stored_bytes(graph), one_node(Value, lambda _: {}, MemoryGraphSaver(graph))
    for n in range(3):
        agent.invoke({"value": text(n, 300_000)}, thread(key))
    assert stored_bytes(graph) - before > 900_000
    MemoryGraphSaver(graph).prune([key])
    assert 300_000 < stored_bytes(graph) - before < 350_000
    agent.invoke({"value": text(0, 300_000)}, thread(key))  # its saver believes that the server has this text
    assert one_node(Value, lambda _: {}, MemoryGraphSaver(graph)).get_state(thread(key))[0]["value"] == text(0, 300_000)
    MemoryGraphSaver(graph).delete_thread(key)
    assert stored_bytes(graph) - before < 2000


def extend(state: list[Any], writes: Any) -> list[Any]:
    return [*state, *itertools.chain(*writes)]


class Deltas(TypedDict):
    often: Annotated[list[int], DeltaChannel(extend, snapshot_frequency=3)]
    seldom: Annotated[list[int], DeltaChannel(extend, snapshot_frequency=7)]
    plain: Annotated[list[int], operator.add]


@pytest.mark.parametrize("durability", ["sync", "async", "exit"])
def test_delta_channels_survive_pruning_copying_and_forks(graph: Client, key: str, durability: str) -> None:
    def node(state: Deltas) -> Any:
        return {"often": [len(state["often"])], "plain": [len(state["seldom"])]}

    saver, choose, name = MemoryGraphSaver(graph, cache_bytes=0), random.Random(durability), key
    ours, reference = one_node(Deltas, node, saver), one_node(Deltas, node, InMemorySaver())
    for n in range(25):
        update, action = {choose.choice(["often", "seldom", "plain"]): [n]}, choose.random()
        for agent, config in ((ours, thread(name)), (reference, thread(key))):
            if n and action < 0.2:
                agent.update_state(config, update, as_node="node")
                continue
            start = agent.get_state(config).config
            agent.invoke(update, config, durability=durability)
            if n and action > 0.8:
                agent.invoke({"seldom": [-n]}, start, durability=durability)
        if n % 10 == 9:
            saver.copy_thread(name, name := name + "+")
        saver.prune([name])
        assert ours.get_state(thread(name)).values == reference.get_state(thread(key)).values, n
    assert len(list(saver.list(thread(name)))) < len(list(reference.get_state_history(thread(key))))


def test_a_run_that_a_delta_channel_needs_is_not_deleted(graph: Client, key: str) -> None:
    saver = MemoryGraphSaver(graph)
    agent, runs = one_node(Deltas, lambda _: {}, saver), [f"{key}-1", f"{key}-2"]
    for n, run in enumerate(runs):
        agent.invoke({"seldom": [n]}, thread(key) | {"metadata": {"run_id": run}})
    with pytest.raises(memory_graph.FailedPrecondition, match="delete the later runs too"):
        saver.delete_for_runs(runs[:1])
    assert agent.get_state(thread(key)).values["seldom"] == [0, 1]
    saver.delete_for_runs(runs)
    assert saver.get_tuple(thread(key)) is None


class Results(TypedDict):
    results: Annotated[list[Any], operator.add]


def test_concurrent_subgraphs_are_interrupted_pruned_and_resumed(graph: Client, key: str) -> None:
    def work(state: Results) -> Any:
        return {"results": [interrupt("?") if state["results"] == [7] else "done"]}

    saver = MemoryGraphSaver(graph)
    steps = StateGraph(Results).add_node("sub", one_node(Results, work, None))
    agent = steps.add_conditional_edges(START, lambda _: [Send("sub", {"results": [n]}) for n in range(20)])
    agent = agent.compile(saver)
    assert len(agent.invoke({"results": []}, thread(key))["__interrupt__"]) == 1
    saver.prune([key])
    results = agent.invoke(Command(resume="yes"), thread(key))["results"]
    assert results == [item for n in range(20) for item in (n, "yes" if n == 7 else "done")]
    saver.prune([key])
    assert len(list(saver.list(thread(key)))) == 1


def test_large_and_wide_states(graph: Client, key: str) -> None:
    value = {"file": random.Random(1).randbytes(6 << 20), "text": text(2, 5 << 20), "rows": list(range(200_000))}
    saver = MemoryGraphSaver(graph)
    one_node(Value, lambda _: {}, saver).invoke({"value": value}, thread(key), durability="exit")
    writes = [(f"channel {n}", text(n, 300)) for n in range(3000)]
    saver.put_writes(saver.get_tuple(thread(key)).config, writes, "task")
    MemoryGraphSaver(graph).copy_thread(key, key + "+")
    saver.delete_thread(key)
    copied = MemoryGraphSaver(graph, cache_bytes=1000).get_tuple(thread(key + "+"))
    assert copied.checkpoint["channel_values"]["value"] == value
    assert [write[1:] for write in copied.pending_writes] == writes


@pytest.mark.parametrize("name", [0, uuid.UUID(int=1), "../a b/?#%00\0'\"", "日本語🙂", "x" * 4096], ids=range(5))
def test_odd_thread_ids_and_namespaces(graph: Client, name: Any) -> None:
    saver = MemoryGraphSaver(graph)
    chat(saver).invoke({"messages": "hello"}, thread(name))
    latest = saver.get_tuple(thread(name))
    saver.put(thread(name, checkpoint_ns=str(name)), latest.checkpoint, {}, {})
    assert MemoryGraphSaver(graph).get(thread(name, checkpoint_ns=str(name))) == latest.checkpoint
    assert [found.config["configurable"]["thread_id"] for found in saver.list(thread(name))] == [str(name)] * 4


def test_bad_arguments_name_their_cause(graph: Client) -> None:
    saver = MemoryGraphSaver(graph)
    with pytest.raises(memory_graph.InvalidArgument, match="thread.*4096"):
        saver.get_tuple(thread("x" * 4097))
    with pytest.raises(ValueError, match="thread_id"):
        next(saver.list(thread("")))
    with pytest.raises(TypeError, match="thread_ids"):
        saver.prune("abc")
    with pytest.raises(ValueError, match="strategy"):
        saver.prune(["abc"], strategy="all")


def test_lost_replies_duplicate_nothing(url: str, key: str) -> None:
    replies = itertools.count()
    with servers.proxy(url, lambda _: next(replies) % 3 == 0) as lossy:
        agent = one_node(Results, lambda _: {"results": [interrupt("?")]}, MemoryGraphSaver(Client(lossy, timeout=120)))
        agent.invoke({"results": [1]}, thread(key))
        assert agent.invoke(Command(resume=2), thread(key)) == {"results": [1, 2]}
        assert len(list(agent.get_state_history(thread(key)))) == 3


def test_a_refused_write_does_not_fail_concurrent_ones(graph: Client, key: str) -> None:
    saver = MemoryGraphSaver(graph)
    config = chat(saver).update_state(thread(key), {"messages": "hello"})
    tasks = [f"{n:03}" * (100 if n % 10 == 9 else 1) for n in range(100)]
    with ThreadPoolExecutor(50) as pool:
        errors = [f.exception() for f in [pool.submit(saver.put_writes, config, [("c", t)], t) for t in tasks]]
    assert [getattr(error, "field", None) for error in errors] == ([None] * 9 + ["records[0].task_id"]) * 10
    assert saver.get_tuple(config).pending_writes == [(task, "c", task) for task in tasks if len(task) == 3]


def test_credentials_tls_and_failover(key: str, tmp_path: Path) -> None:
    cert, secret = str(tmp_path / "cert"), str(tmp_path / "key")
    options = "req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1".split()
    subprocess.run(["openssl", *options, "-out", cert, "-keyout", secret], check=True, capture_output=True)
    settings = {"API_KEYS": key, "TLS_CERT_PATH": cert, "TLS_KEY_PATH": secret}
    with servers.memory_graph(*servers.DEV, **settings) as url, servers.refusing() as down:
        trusted = ssl.create_default_context(cafile=cert)
        client = Client([down, url], api_key=key, tls=trusted, timeout=120)
        client._nodes.current = 0
        assert len(chat(MemoryGraphSaver(client)).invoke({"messages": "hello"}, thread("t"))["messages"]) == 2
        with pytest.raises(memory_graph.Unauthenticated):
            MemoryGraphSaver(Client(url, tls=trusted)).get(thread("t"))
        with pytest.raises(memory_graph.MemoryGraphError, match="CERTIFICATE_VERIFY_FAILED"):
            MemoryGraphSaver(Client(url, api_key=key, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))).get(thread("t"))


@pytest.mark.parametrize("use_async", [False, True])
def test_a_thread_is_erased_with_the_user_in_its_configurable(graph: Client, key: str, use_async: bool) -> None:
    saver, user = MemoryGraphSaver(graph), uuid.uuid5(uuid.NAMESPACE_OID, key)
    agent = chat(saver)
    agent.invoke({"messages": "before the thread had a user"}, thread(key + "-older"))
    erased = [thread(key, user_id=user), thread(key + "-older", user_id=user)]
    kept = [thread(key + "-none", user_id=None), thread(key + "-bob", user_id=user, session_metadata={"user_id": "b"})]
    for config in erased + kept:
        if use_async:
            asyncio.run(agent.ainvoke({"messages": "secret"}, config))
        else:
            agent.invoke({"messages": "secret"}, config)
    command = [os.environ["MEMORY_GRAPH_BINARY"], "erase", "--user", str(user)]
    subprocess.run(command, env={"MEMORY_GRAPH_ADDRESS": graph._nodes.urls[0].split("//")[1]}, check=True)
    assert [saver.get(config) is None for config in erased + kept] == [True, True, False, False]


@pytest.mark.parametrize("name", ["user_id", "userId", "user"])
def test_a_thread_is_erased_with_the_user_in_its_metadata(graph: Client, key: str, name: str) -> None:
    saver = MemoryGraphSaver(graph)
    agent, stated = chat(saver), {"metadata": {name: key}}
    erased = thread(key) | stated
    of_configurable = thread(key + "-a", user_id="other") | stated
    of_block = thread(key + "-b") | stated
    agent.invoke({"messages": "secret"}, erased)
    agent.invoke({"messages": "secret"}, of_configurable)
    with memory_graph.session(metadata={"user_id": "other"}):
        agent.invoke({"messages": "secret"}, of_block)
    graph.erase(user=key)
    assert [saver.get(config) is None for config in (erased, of_configurable, of_block)] == [True, False, False]


def test_erasing_a_subject_erases_threads_and_stops_their_runs(graph: Client, key: str) -> None:
    def erase(state: Value) -> Any:
        if state["value"] == "erase":
            command = [os.environ["MEMORY_GRAPH_BINARY"], "erase", "subject", f"user={key}"]
            subprocess.run(command, env={"MEMORY_GRAPH_ADDRESS": graph._nodes.urls[0].split("//")[1]}, check=True)
        return {"value": "secret"}

    saver, store = MemoryGraphSaver(graph), MemoryGraphStore(graph, metadata=lambda namespace: {"user": namespace[0]})
    agent, config = one_node(Value, erase, saver), thread(key, session_metadata={"user": key})
    store.put((key,), "k", {"secret": 1})
    agent.invoke({"value": "secret"}, config)
    saver.copy_thread(key, key + "+")
    with pytest.raises(memory_graph.FailedPrecondition, match="was erased"):
        agent.invoke({"value": "erase"}, config, durability="sync")
    assert [saver.get(config), saver.get(thread(key + "+")), store.get((key,), "k")] == [None, None, None]
    assert agent.invoke({"value": "anew"}, config) == {"value": "secret"}


@pytest.mark.parametrize("durability", ["sync", "async", "exit"])
@pytest.mark.parametrize("deleted", ["session", "thread", "thread, and used again"])
@pytest.mark.parametrize("use_async", [False, True])
def test_a_run_does_not_restore_a_deleted_thread(
    graph: Client, key: str, durability: Any, deleted: str, use_async: bool
) -> None:
    config, other = thread(key), chat(MemoryGraphSaver(graph))

    def delete(state: MessagesState) -> Any:
        if state["messages"][-1].content != "delete":
            return None
        if deleted == "session":
            graph.delete_session(graph.list_sessions(session_key=key)["sessions"][0]["id"])
        else:
            other.checkpointer.delete_thread(key)
        if "again" in deleted:
            ThreadPoolExecutor(1).submit(other.invoke, {"messages": "new"}, config).result()  # outside this run

    def invoke(message: str) -> Any:
        if use_async:
            return asyncio.run(agent.ainvoke({"messages": message}, config, durability=durability))
        return agent.invoke({"messages": message}, config, durability=durability)

    saver, steps = MemoryGraphSaver(graph), [("delete", delete), ("sub", chat(None)), ("last", lambda state: state)]
    agent = StateGraph(MessagesState).add_sequence(steps).add_edge(START, "delete").compile(saver)
    invoke("an old secret")
    with pytest.raises(memory_graph.FailedPrecondition, match="thread was deleted"):
        invoke("delete")
    assert "an old secret" not in repr(list(saver.list(config)))
    if deleted == "session":
        assert graph.list_sessions(session_key=key)["sessions"] == []
    assert invoke("anew")["messages"][0].content == ("new" if "again" in deleted else "anew")


def test_any_bytes_are_split_and_joined() -> None:
    choose = random.Random(3)
    pieces = [b"\xda\x01\x00", b"\xdb\0\0\x40\0", b"\xda\xff\xff", b"a" * 256, bytes(9000), text(1, 20_000).encode()]
    splitter, data, prefix = _blobs.Splitter(), b"", None
    for _ in range(300):
        more = b"".join(choose.choice([*pieces, choose.randbytes(700)]) for _ in range(choose.randrange(20)))
        data = choose.choice([more, data + more, b"new" + data[3:] + more, data[: len(data) // 2], data[1:]])
        rope, prefix = splitter.split(data, prefix)
        assert _blobs.join(splitter.root(rope * 9), splitter.blobs) == data * 9


def test_the_package_imports_without_langgraph() -> None:
    program = "import sys; sys.modules.update(langgraph=None, langchain_core=None); import memory_graph"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_an_async_fan_out_shares_requests_and_connections(url: str, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    paths, in_flight, request = [], [0], httpx2.AsyncClient.request

    async def counted(self: Any, **options: Any) -> Any:
        paths.append(options["url"])
        in_flight.append(in_flight[-1] + 1)
        try:
            return await request(self, **options)
        finally:
            in_flight.append(in_flight[-1] - 1)

    async def work(number: int) -> Any:
        if number < 100:
            await get_store().aget((key,), "absent")
        return {"done": [number]}

    monkeypatch.setattr(httpx2.AsyncClient, "request", counted)
    builder = StateGraph(TypedDict("State", {"done": Annotated[list, operator.add]})).add_node("work", work)
    builder.add_conditional_edges(START, lambda _: [Send("work", number) for number in range(300)])
    app = builder.compile(MemoryGraphSaver(url), store=MemoryGraphStore(url))
    config = {"configurable": {"thread_id": key}}
    asyncio.run(app.ainvoke({"done": []}, config))
    assert sum(path.endswith("/v1/checkpoints") for path in paths) < 130 and max(in_flight) <= 2 * 32
    _, before, *_ = builder.compile(MemoryGraphSaver(url)).get_state_history(config)
    assert [task.result for task in before.tasks] == [{"done": [number]} for number in range(300)]


@pytest.mark.parametrize("aio", [False, True], ids=["sync", "async"])
def test_the_checkpoints_behind_one_that_timed_out_do_not_wait(
    aio: bool, url: str, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, timeouts, failed = Client(url, timeout=120), [], _retry.Attempts.failed

    def time_out(self: Any, failure: Any) -> float:
        timeouts.append(failure)
        self._deadline = 0
        return failed(self, failure)

    def step(number: int) -> int:
        if number == 0:
            client._nodes.urls[:] = [f"http://{down}"]
        return number + 1

    monkeypatch.setattr(_io, "FAIL_FAST_SECONDS", 600)
    monkeypatch.setattr(_retry.Attempts, "failed", time_out)
    builder = StateGraph(int).add_node(step).add_edge(START, "step")
    app = builder.add_conditional_edges("step", lambda n: "step" if n < 20 else []).compile(MemoryGraphSaver(client))
    with servers.refusing() as down, pytest.raises(memory_graph.Unavailable):
        asyncio.run(app.ainvoke(0, thread(key))) if aio else app.invoke(0, thread(key))
    assert len(timeouts) <= 4  # of 40 puts; those in flight at the same time each time out
    client._nodes.urls[:] = [f"http://{url}"]
    assert app.invoke(30, thread(key)) == 31
