"""Prompts, scores and experiments."""

import asyncio
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import openai
import pytest
import servers

import memory_graph
from memory_graph import AsyncClient, Client, _prompts
from memory_graph.types import DatasetItem, RunPage

CHAT = [{"role": "system", "content": "Be {{ tone }}."}, {"type": "placeholder", "name": "history"}]
HISTORY: Any = [{"role": "user", "content": "Rain, {{tone}}?"}]


def ask(llm: openai.OpenAI, messages: Any) -> Any:
    return llm.chat.completions.create(model="m", messages=messages, user=f"q-{uuid.uuid4()}")  # the reply's id


def refreshed(graph: Client, name: str) -> int:
    """Return the version that an expired entry serves, once its refresh has ended."""
    version = graph.get_prompt(name, cache_ttl=1e-9).version
    for thread in threading.enumerate():
        if thread.name == "memory-graph-prompt":
            thread.join()
    return version


def test_a_chat_prompt_compiles_in_one_pass(graph: Client, key: str) -> None:
    config = {"z": 2**63 + 1, "a": 1.0}
    graph.create_prompt(f"team/{key} é", CHAT, labels="production", config=config)
    graph.get_prompt(f"team/{key} é").config.clear()
    prompt = graph.get_prompt(f"team/{key} é")
    assert repr(prompt.config) == repr(config)
    assert prompt.compile(tone="{{history}}\\1", history=HISTORY) == [
        {"role": "system", "content": "Be {{history}}\\1."},
        *HISTORY,
    ]
    with pytest.raises(ValueError, match="needs a value for tone"):
        prompt.compile(history=[])
    with pytest.raises(TypeError, match="list of messages"):
        prompt.compile(tone="", history="text")


def test_a_prompt_read_sends_its_consistency_and_is_cached_by_it(graph: Client, key: str) -> None:
    graph.create_prompt(key, "Hello", labels="production")
    assert graph.get_prompt(key, consistency="local").content == "Hello"
    unknown: Any = "nearby"
    with pytest.raises(memory_graph.InvalidArgument, match="memory-graph-consistency"):
        graph.get_prompt(key, consistency=unknown)


def test_the_cache_follows_labels_and_outlasts_the_server(
    graph: Client, url: str, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    down = threading.Event()
    with servers.proxy(url, lambda _: down.is_set()) as address, Client(address) as app:
        graph.create_prompt(key, "one", labels="production")
        assert app.get_prompt(key).version == 1
        graph.create_prompt(key, "two", labels="production")
        assert [app.get_prompt(key).version, refreshed(app, key), app.get_prompt(key).version] == [1, 1, 2]
        app.label_prompt(key, 1, "production")
        assert app.get_prompt(key).version == 1
        with monkeypatch.context() as patch:
            patch.setattr(_prompts, "FETCH_SECONDS", 0.05)
            down.set()
            assert [refreshed(app, key), app.get_prompt(key, cache_ttl=0).version] == [1, 1]
            fallback = app.get_prompt("other", fallback="Hi {{name}}")
            assert (fallback.is_fallback, fallback.compile(name="Ada")) == (True, "Hi Ada")
        down.clear()
        graph.delete_prompt(key)
        refreshed(app, key)
        with pytest.raises(memory_graph.NotFound):
            app.get_prompt(key)


def test_an_async_client_refreshes_in_the_background(graph: Client, url: str, key: str) -> None:
    async def main() -> None:
        async with AsyncClient(url) as app:
            for text in ("one", "two"):
                graph.create_prompt(key, text, labels="production")
                assert (await app.get_prompt(key, cache_ttl=1e-9)).content == "one"
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
            assert (await app.get_prompt(key)).content == "two"

    asyncio.run(main())


def include(name: str) -> str:
    return f"@@@langfusePrompt:name={name}|label=production@@@"


def test_a_prompt_follows_the_prompts_that_it_includes(
    graph: Client, url: str, key: str, caplog: pytest.LogCaptureFixture
) -> None:
    policy = f"{key}/règle"
    graph.create_prompt(policy, 'Say "no" to {{who}}.', labels="production")
    graph.create_prompt(key, [{"role": "system", "content": f"Help. {include(policy)}"}], labels="production")
    with Client(url, timeout=120) as app:
        assert app.get_prompt(key).compile(who="Ada") == [{"role": "system", "content": 'Help. Say "no" to Ada.'}]
        app.create_prompt(policy, "Agree.", labels="production")
        assert app.get_prompt(key).compile()[0]["content"] == "Help. Agree."
        graph.label_prompt(policy, 1, "production")
        refreshed(app, key)
        assert app.get_prompt(key).variables == ["who"]
        with pytest.raises(memory_graph.FailedPrecondition, match="would break version 1"):
            graph.delete_prompt(policy)
        assert app.get_prompt(key, version=1).variables == ["who"]
        graph.label_prompt(key, 1, remove_labels=["production"])
        graph.delete_prompt(policy)
        assert app.get_prompt(key, version=1, cache_ttl=0).variables == ["who"]
    assert policy in caplog.text
    caplog.clear()
    with pytest.raises(memory_graph.FailedPrecondition, match=policy):
        graph.get_prompt(key, version=1)
    assert graph.get_prompt(key, version=1, fallback="Help.").is_fallback
    assert policy in caplog.text


def test_an_async_client_gets_included_prompts(graph: Client, url: str, key: str) -> None:
    async def main() -> None:
        async with AsyncClient(url, timeout=120) as app:
            assert (await app.get_prompt(key)).content == "Help. Agree."

    graph.create_prompt(f"{key}/policy", "Agree.", labels="production")
    graph.create_prompt(key, "Help. " + include(f"{key}/policy"), labels="production")
    asyncio.run(main())


def test_creations_on_three_nodes_get_different_versions(tmp_path: Path) -> None:
    def create(address: str) -> list[int]:
        with Client(address, timeout=120) as node:
            return [node.create_prompt("p", "text", labels="production")["version"] for _ in range(5)]

    command = ("cluster", "local", "--any-port", "--dir", str(tmp_path))
    with servers.memory_graph(*command) as cluster, ThreadPoolExecutor(6) as pool:
        assert sorted(v for some in pool.map(create, cluster.split(",") * 2) for v in some) == list(range(1, 31))
        with Client(cluster) as client:
            assert client.get_prompt("p").version == 30


def test_calls_and_their_scores_count_for_the_prompt(graph: Client, model: str, key: str) -> None:
    llm = memory_graph.wrap(openai.OpenAI(base_url=model + "/v1", api_key="mock"), graph)
    graph.create_prompt(key, CHAT, labels="production")
    prompt = graph.get_prompt(key)
    with memory_graph.session(key, prompt=prompt):
        reply = ask(llm, prompt.compile(tone="brief", history=HISTORY))
        with memory_graph.session(prompt=graph.get_prompt("absent", fallback="x")):
            ask(llm, [{"role": "user", "content": "x"}])
    graph.record_call("Hi", "Hello", session_key=key, prompt=prompt)
    for value in (True, False):
        graph.score("helpful", value, id=key, call_id=reply.id)
    assert memory_graph.flush()
    (row,) = graph.usage(group_by=["template_version"], template=key)["rows"]
    assert (row["group"], row["calls"]) == ({"template_version": "1"}, 2)
    assert (row["scores"]["helpful"]["count"], row["scores"]["helpful"]["mean"]) == (1, 0)
    assert [score["value"] for score in graph.list_scores(session_key=key)["scores"]] == [False]
    graph.delete_score(key)
    assert graph.list_scores(session_key=key)["scores"] == []


@pytest.mark.parametrize("blocking", [True, False])
def test_an_experiment_keeps_every_result(graph: Client, url: str, model: str, key: str, blocking: bool) -> None:
    llm = memory_graph.wrap(openai.OpenAI(base_url=model + "/v1", api_key="mock"), graph)
    graph.put_dataset(key)
    for kind in ("right", "wrong", "raises", "huge"):
        graph.put_dataset_item(key, {"kind": kind, "big": 2**63 + 1}, "right", id=key + kind)

    def task(item: DatasetItem) -> str:
        assert item["input"]["big"] == 2**63 + 1
        ask(llm, HISTORY)
        return {"right": "right", "wrong": "wrong", "huge": "x" * 1_100_000}[item["input"]["kind"]]

    async def judge(output: str, item: DatasetItem) -> float:
        ask(llm, HISTORY)
        return float("nan") if output == "wrong" else 0.5

    evaluators: Any = {"judge": judge, "exact": lambda output, item: output == item["expected_output"]}

    async def main() -> RunPage:
        async with AsyncClient(url) as client:
            return await client.run_experiment(key, "v/1", task, evaluators)

    page = graph.run_experiment(key, "v/1", task, evaluators) if blocking else asyncio.run(main())
    assert {r["item_id"].removeprefix(key): (r["error"].partition(":")[0], r["scores"]) for r in page["items"]} == {
        "right": ("", {"exact": True, "judge": 0.5}),
        "wrong": ("evaluator judge", {"exact": False}),
        "raises": ("task", {}),
        "huge": ("storing the result", {"exact": False, "judge": 0.5}),
    }
    summary = page["run"]["summary"]
    assert (summary["calls"], summary["total_tokens"], summary["scores"]["exact"]["count"]) == (4, 72, 3)
    with pytest.raises(memory_graph.AlreadyExists):
        graph.run_experiment(key, "v/1", task)
    with pytest.raises(memory_graph.NotFound):
        graph.run_experiment("absent", "v1", task)


@pytest.mark.parametrize("blocking", [True, False])
def test_repetitions_are_numbered_and_averaged(graph: Client, url: str, key: str, blocking: bool) -> None:
    graph.put_dataset(key)
    graph.put_dataset_item(key, ["question"])
    scores = [1, 0, 0, 0]
    arguments: Any = (key, "a", lambda item: item["input"].pop(), {"ok": lambda *_: scores.pop()})

    async def main() -> RunPage:
        async with AsyncClient(url) as client:
            return await client.run_experiment(*arguments, repetitions=4)

    with pytest.raises(ValueError, match="repetitions"):
        graph.run_experiment(*arguments, repetitions=0)
    page = graph.run_experiment(*arguments, repetitions=4) if blocking else asyncio.run(main())
    assert {r["repetition"]: r["output"] for r in page["items"]} == dict.fromkeys([1, 2, 3, 4], "question")
    (pair,) = graph.compare_runs(key, "a", "a")["pairs"]
    assert pair["candidate"]["scores"] == {"ok": 0.25}


def test_an_item_can_be_compiled_again_in_an_experiment(graph: Client, model: str, key: str) -> None:
    llm = memory_graph.wrap(openai.OpenAI(base_url=model + "/v1", api_key="mock"), graph, environment="production")
    graph.create_prompt(key, [*CHAT, {"role": "user", "content": "{{context}} {{question}}"}], labels="production")
    prompt = graph.get_prompt(key)
    values = {"tone": "brief", "history": HISTORY, "context": "a long text " * 1000, "question": "Is it so?"}
    messages = prompt.compile(**values)
    prompt.compile(**values | {"question": "of another user"})
    with memory_graph.session(key, prompt=prompt):
        ask(llm, messages)
    assert memory_graph.flush()
    graph.put_dataset(key)
    assert graph.add_dataset_items(key, calls={"template": key})["added"] == 1
    (item,) = graph.list_dataset_items(key)["items"]
    assert (item["variables"], item["expected_output"]) == (values, None)

    def task(item: DatasetItem) -> None:
        with memory_graph.session(prompt=prompt):
            ask(llm, prompt.compile(**item["variables"]))
        graph.record_call("Hi", "Hello", prompt=prompt)

    graph.run_experiment(key, "a", task, {"ok": lambda *_: True})
    with memory_graph.session(environment="ci"):
        graph.run_experiment(key, "b", task, {"ok": lambda *_: False})
    rows = graph.usage(group_by=["environment"], template=key)["rows"]
    assert {row["group"]["environment"]: row["calls"] for row in rows} == {"production": 1, "experiment": 2, "ci": 2}
    assert graph.compare_runs(key, "a", "b")["verdict"]["worse"] == 1
