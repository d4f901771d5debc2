import os
import uuid
from collections.abc import Iterator

import pytest
import servers

import memory_graph

os.environ["OPENAI_AGENTS_DISABLE_TRACING"] = "1"
os.environ["LANGSMITH_TRACING"] = os.environ["LANGCHAIN_TRACING_V2"] = "false"


@pytest.fixture(scope="session")
def url() -> Iterator[str]:
    with servers.memory_graph(*servers.DEV) as address:
        yield address


@pytest.fixture(scope="session")
def model() -> Iterator[str]:
    with servers.model() as address:
        yield address


@pytest.fixture(scope="session")
def obedient() -> Iterator[str]:
    with servers.model(servers.Obedient) as address:
        yield address


@pytest.fixture(scope="session")
def graph(url: str) -> Iterator[memory_graph.Client]:
    with memory_graph.Client(url, timeout=120) as client:
        yield client


@pytest.fixture
def key() -> str:
    return uuid.uuid4().hex
