"""The outcomes of the tools of Pydantic AI, whose OpenAI messages have no mark for an error."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import openai
import pytest
import servers
from pydantic_ai import Agent, DeferredToolRequests, DeferredToolResults, RunContext
from pydantic_ai.exceptions import ApprovalRequired, CallDeferred, ModelRetry, ToolFailed
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.providers.openai import OpenAIProvider

import memory_graph
from memory_graph import Client, session, wrap


def works() -> str:
    return "Error: this is only a word"


def retries() -> str:
    raise ModelRetry("try later")


def fails() -> str:
    raise ToolFailed("no stock")


def crashes() -> str:
    raise KeyError("boom")


def needs_city(city: str) -> str:
    return city


def deferred() -> str:
    raise CallDeferred


def guarded(context: RunContext[None]) -> str:
    if not context.tool_call_approved:
        raise ApprovalRequired
    raise ModelRetry("refused")


class Streaming(servers.Obedient):
    """It also sends the events of an item, from which Pydantic AI builds a streamed response."""

    def events(self, events: list[Any]) -> None:
        item = events[0]["response"]["output"][0]
        added = {"type": "response.output_item.added", "item": item, "output_index": 0}
        text = {"type": "response.output_text.delta", "item_id": item["id"], "delta": "Done.", "content_index": 0}
        super().events([added if item["type"] == "function_call" else text, *events])


@pytest.fixture(scope="module")
def obedient() -> Iterator[str]:
    with servers.model(Streaming) as address:
        yield address


@pytest.fixture(params=[OpenAIChatModel, OpenAIResponsesModel])
def agent(request: Any, obedient: str, graph: Client) -> Agent[None, Any]:
    llm = wrap(openai.AsyncOpenAI(base_url=obedient, api_key="none"), graph)
    model = request.param("m", provider=OpenAIProvider(openai_client=llm))
    tools = [works, retries, fails, crashes, needs_city, deferred]
    return Agent(model, tools=tools, output_type=[str, DeferredToolRequests])


def tools_of(graph: Client, key: str) -> dict[str, Any]:
    assert memory_graph.flush(120)
    (summary,) = graph.list_sessions(session_key=key)["sessions"]
    nodes = graph.request("GET", "/v1/nodes", session_id=summary["id"], node_type="tool_invocation")["nodes"]
    tools = [node["tool_invocation"] for node in nodes]
    assert not any(tool.get("retry_count") for tool in tools)
    return {tool["tool_name"]: tool for tool in tools}


def statuses(graph: Client, key: str) -> dict[str, str]:
    return {name: tool["status"] for name, tool in tools_of(graph, key).items()}


def test_only_the_tools_that_fail_are_failures(agent: Agent[None, Any], graph: Client, key: str) -> None:
    with session(key):
        agent.run_sync("use:works use:retries use:fails use:needs_city use:unknown")
    failed = dict.fromkeys(["retries", "fails", "needs_city", "unknown"], "failed")
    assert statuses(graph, key) == {"works": "success"} | failed
    tools = tools_of(graph, key)
    assert tools["works"]["result"] == works()
    assert tools["retries"]["metadata"]["execution_error"] == "ModelRetry: try later"


def test_an_exception_that_ends_the_run_is_a_failure(agent: Agent[None, Any], graph: Client, key: str) -> None:
    with session(key), pytest.raises(KeyError):
        agent.run_sync("use:crashes")
    tool = tools_of(graph, key)["crashes"]
    assert (tool["status"], tool["error"]) == ("failed", "KeyError: 'boom'")


@pytest.mark.parametrize("name", ["deferred", "guarded"])
def test_a_paused_tool_fails_only_in_the_next_run(name: str, agent: Agent[None, Any], graph: Client, key: str) -> None:
    agent.tool(guarded)
    with session(key):
        paused = agent.run_sync(f"use:{name}")
        assert statuses(graph, key) == {name: "pending"}
        results = DeferredToolResults(
            calls={call.tool_call_id: ModelRetry("lost") for call in paused.output.calls},
            approvals={call.tool_call_id: True for call in paused.output.approvals},
        )
        agent.run_sync(message_history=paused.all_messages(), deferred_tool_results=results)
    assert statuses(graph, key) == {name: "failed"}


@pytest.mark.parametrize("agent", [OpenAIResponsesModel], indirect=True)
def test_concurrent_streams_keep_their_outcomes(agent: Agent[None, Any], graph: Client, key: str) -> None:
    async def run(name: str) -> None:
        with session(key + name), suppress(KeyError):
            async with agent.run_stream(f"use:{name}") as stream:
                await stream.get_output()

    async def main() -> None:
        await asyncio.gather(*map(run, expected))

    expected = {"works": "success", "needs_city": "failed", "crashes": "failed"}
    asyncio.run(main())
    for name, status in expected.items():
        assert statuses(graph, key + name) == {name: status}
