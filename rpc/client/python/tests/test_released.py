"""What the package of a release stored still opens. The scripts in jepsen/e2e/compat/testdata/sdk wrote it."""

import asyncio
import os
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import servers
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph

from memory_graph import AsyncClient, Client
from memory_graph.langgraph import MemoryGraphSaver, MemoryGraphStore
from memory_graph.openai_agents import MemoryGraphSession

RELEASES_WITH_PIECES = ["c65036f9", "3b05c07a", "67b3b85f", "a38c40fb", "f8cbc6dc", "59ba46f4", "6ce41e05", "4a90c0ce"]


@contextmanager
def serve(release: str, data: str, directory: Path) -> Iterator[str]:
    fixtures = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "jepsen/e2e/compat/testdata/stored")
    with zipfile.ZipFile(fixtures / release / "stored.zip") as archive:
        archive.extractall(directory, [name for name in archive.namelist() if name.startswith(f"{data}/")])
    options = ("--grpc-port", "0", "--metrics-port", "0", "--disk-reserve", "0", "--plugin-timeout", "30s")
    with servers.memory_graph("dev", "--data-dir", str(directory / data), *options) as address:
        yield address


@pytest.fixture(scope="module", params=["6c8e0beb", *RELEASES_WITH_PIECES])
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with serve(request.param, "node", tmp_path_factory.mktemp("released")) as address:
        yield address


@pytest.mark.parametrize("release", RELEASES_WITH_PIECES)
def test_texts_in_pieces_are_read(release: str, tmp_path: Path) -> None:
    with serve(release, "pieces", tmp_path) as address:
        items = asyncio.run(MemoryGraphSession("large", address).get_items())
        messages = Client(address).get_context("large")["messages"]
    assert items == messages == [{"role": "user", "content": "東京. " * 150_000}]


def test_a_thread_continues(released: str) -> None:
    builder = StateGraph(MessagesState).add_node("answer", lambda _: {"messages": AIMessage("Noon.")})
    builder.add_edge(START, "answer")
    config = {"configurable": {"thread_id": "thread-ada"}}
    builder.compile(MemoryGraphSaver(released)).invoke({"messages": "And in Lima?"}, config)

    states = list(builder.compile(MemoryGraphSaver(released)).get_state_history(config))  # with an empty cache
    stored = ["Wie spät ist es in 東京?", "Answer 1. " * 30, "And in Paris?", "Answer 3. " * 30]
    assert [message.content for message in states[0].values["messages"]] == [*stored, "And in Lima?", "Noon."]
    assert [len(state.values["messages"]) for state in states] == [6, 5, 4, 4, 3, 2, 2, 1, 0]
    assert states[4].tasks[0].result["messages"].content == stored[3]


def test_a_store_item_is_read(released: str) -> None:
    assert MemoryGraphStore(released).get(("store", "ada"), "profile").value == {"stars": 4}


def test_an_agent_session_continues(released: str) -> None:
    async def items() -> list:
        async with AsyncClient(released) as client:
            session = MemoryGraphSession("agent-ada", client)
            await session.add_items([{"role": "assistant", "content": "Hi"}])
            return await session.get_items()

    assert asyncio.run(items()) == [{"role": "user", "content": "Hello"}, {"role": "assistant", "content": "Hi"}]
