"""Recall inside the task of an experiment."""

import asyncio
import re
import threading
from typing import Any

import pytest

import memory_graph
from memory_graph import AsyncClient, Client
from memory_graph.types import DatasetItem, RunPage

BOATS = ("Heron", "Otter")


@pytest.fixture
def dataset(graph: Client, key: str) -> str:
    graph.put_dataset(key)
    for boat in BOATS:
        graph.put_dataset_item(key, boat, id=key + boat)
    return key


def say(client: Any, user: str, boat: str, **fields: str) -> Any:
    fields["session_key"] = user
    return client.record_call(f"My boat is {boat}.", "Noted.", session_metadata={"user_id": user}, **fields)


def boats(recalled: Any) -> str:
    return " ".join(sorted(re.findall(r"My boat is (\w+)", recalled["text"])))


def outputs(page: RunPage) -> list[str]:
    return sorted(result["error"] or result["output"] for result in page["items"])


def test_threads_recall_only_their_own_task(graph: Client, dataset: str, key: str) -> None:
    recorded = threading.Barrier(len(BOATS), timeout=120)
    say(graph, key, "Real")

    def task(item: DatasetItem) -> str:
        say(graph, key, item["input"])
        with memory_graph.session("nested"):
            say(graph, key, item["input"] + "2", trace_id=item["id"])
        recorded.wait()
        return boats(graph.recall("boat", user=key))

    def agrees(output: str, _: DatasetItem) -> bool:
        return output == boats(graph.request("GET", "/v1/recall", q="boat", user=key))

    page = graph.run_experiment(dataset, "a", task, {"agrees": agrees})
    assert outputs(page) == ["Heron Heron2 Real", "Otter Otter2 Real"]
    assert page["run"]["summary"]["scores"]["agrees"]["mean"] == 1
    assert boats(graph.recall("boat", user=key)) == "Real"
    assert outputs(graph.run_experiment(dataset, "b", lambda _: boats(graph.recall("boat", user=key)))) == ["Real"] * 2


def test_coroutines_recall_only_their_own_task(url: str, dataset: str, key: str) -> None:
    client = AsyncClient(url, timeout=120)
    recorded = asyncio.Barrier(len(BOATS))

    async def task(item: DatasetItem) -> str:
        await say(client, key, item["input"])
        await asyncio.wait_for(recorded.wait(), 120)
        return boats(await asyncio.create_task(client.recall("boat", user=key)))

    async def main() -> RunPage:
        async with client:
            return await client.run_experiment(dataset, "a", task, concurrency=2, repetitions=2)

    assert outputs(asyncio.run(main())) == sorted(BOATS * 2)
