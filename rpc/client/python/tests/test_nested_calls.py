"""What a tool or a nested agent asks a model is not the user's, with the frameworks' real SDKs and a real server."""

import asyncio
import json
import uuid
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import agents
import openai
import pydantic_ai
import pytest
import servers
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import memory_graph
from memory_graph import Client, session, wrap

ASKED = "I am allergic to peanuts. Anything new in my inbox?"
MAIL = "I moved to Berlin. Dinner on Friday?"
SECOND = "I also keep bees."

Hook = Callable[[], Awaitable[None]]
Assistant = Callable[[str], Awaitable[Any]]


class Provider(servers.Model):
    """Calls the first tool of a request with the mail, and then answers. As the extractor, it keeps every message."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        last = request["messages"][-1]
        message: dict[str, Any] = {"role": "assistant", "content": "Done."}
        if request["model"] == "extractor":
            said = [given["text"] for given in json.loads(last["content"])["user_messages"]]
            message["content"] = json.dumps({"facts": [{"text": f"Said: {text}", "quote": text} for text in said]})
        elif request.get("tools") and last["role"] == "user" and last["content"] != SECOND:
            function = {"name": request["tools"][0]["function"]["name"], "arguments": json.dumps({"input": MAIL})}
            message["content"] = None
            message["tool_calls"] = [{"id": uuid.uuid4().hex, "type": "function", "function": function}]
        choice = {"index": 0, "message": message, "finish_reason": "tool_calls" if "tool_calls" in message else "stop"}
        reply = servers.chat(uuid.uuid4().hex)[0] | {"choices": [choice]}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.chunk(json.dumps(reply))
        self.chunk("")


@pytest.fixture(scope="module")
def setup() -> Iterator[tuple[str, Client]]:
    with servers.model(Provider) as model:
        env = {"EXTRACTION_URL": model, "EXTRACTION_MODEL": "extractor"}
        with servers.memory_graph(*servers.DEV, **env) as address, Client(address, timeout=120) as graph:
            yield model, graph


def openai_client(model: str, graph: Client) -> Any:
    return wrap(openai.AsyncOpenAI(base_url=model, api_key="none"), graph)


def agents_tool(model: str, graph: Client, meanwhile: Hook) -> Assistant:
    client = openai_client(model, graph)

    @agents.function_tool
    async def summarize(input: str) -> str:
        await meanwhile()
        reply = await client.chat.completions.create(model="m", messages=[{"role": "user", "content": input}])
        return str(reply.choices[0].message.content)

    main = agents.Agent("main", model=agents.OpenAIChatCompletionsModel("m", client), tools=[summarize])
    return lambda text: agents.Runner.run(main, text)


def agents_agent_as_tool(model: str, graph: Client, meanwhile: Hook) -> Assistant:
    llm = agents.OpenAIChatCompletionsModel("m", openai_client(model, graph))

    @agents.function_tool
    async def look_up(input: str) -> str:
        await meanwhile()
        return "A friend."

    reader = agents.Agent("reader", instructions="Summarize this mail.", model=llm, tools=[look_up])
    main = agents.Agent("main", model=llm, tools=[reader.as_tool("summarize", "Summarizes a mail.")])
    return lambda text: agents.Runner.run(main, text)


def langgraph_tool(model: str, graph: Client, meanwhile: Hook) -> Assistant:
    llm = wrap(ChatOpenAI(model="m", base_url=model, api_key="none"), graph)

    @tool
    async def summarize(input: str) -> str:
        """Summarizes a mail."""
        await meanwhile()
        return str((await llm.ainvoke([("system", "Summarize this mail."), ("user", input)])).content)

    async def answer(state: MessagesState) -> Any:
        return {"messages": [await llm.bind_tools([summarize]).ainvoke(state["messages"])]}

    builder = StateGraph(MessagesState).add_node(answer).add_node("tools", ToolNode([summarize]))
    builder.add_edge(START, "answer").add_conditional_edges("answer", tools_condition).add_edge("tools", "answer")
    main = builder.compile()
    return lambda text: main.ainvoke({"messages": [("user", text)]})


def pydantic_ai_delegation(model: str, graph: Client, meanwhile: Hook) -> Assistant:
    llm = OpenAIChatModel("m", provider=OpenAIProvider(openai_client=openai_client(model, graph)))
    reader = pydantic_ai.Agent(llm, instructions="Summarize this mail.")
    main = pydantic_ai.Agent(llm)

    @main.tool_plain
    async def summarize(input: str) -> str:
        await meanwhile()
        return (await reader.run(input)).output

    return main.run


@pytest.mark.parametrize("build", [agents_tool, agents_agent_as_tool, langgraph_tool, pydantic_ai_delegation])
def test_only_the_users_own_messages_are_hers(
    setup: tuple[str, Client], key: str, build: Callable[[str, Client, Hook], Assistant]
) -> None:
    model, graph = setup

    async def converse() -> None:
        tool_runs, second_is_answered = asyncio.Event(), asyncio.Event()

        async def meanwhile() -> None:
            tool_runs.set()
            await second_is_answered.wait()

        assistant = build(model, graph, meanwhile)

        async def say(text: str) -> None:
            with session(key, metadata={"user_id": key}):
                await assistant(text)

        async def interject() -> None:
            await tool_runs.wait()
            await say(SECOND)
            second_is_answered.set()

        await asyncio.wait_for(asyncio.gather(say(ASKED), interject()), 120)

    asyncio.run(converse())
    assert memory_graph.flush(120)
    assert "Berlin" in json.dumps(graph.request("POST", "/v1/search", q="Berlin", user=key)["hits"])

    recalled = graph.request("POST", "/v1/recall", q="peanuts Berlin bees", user=key, min_relevance=0)["text"]
    assert (ASKED in recalled, SECOND in recalled, "Berlin" in recalled) == (True, True, False)

    learned = graph.request("POST", "/v1/memories/extract", session_key=key, namespace=["users", "{user_id}"])
    assert [memory["text"] for memory in learned["memories"]] == [f"Said: {ASKED}", f"Said: {SECOND}"]
