"""Stores a LangGraph thread, a store item and an Agents SDK session for a fixture: thread.py ADDRESS USER [KEY].

rpc/client/python/tests/test_released.py continues them.
"""

import asyncio
import sys

from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from memory_graph import AsyncClient, Client
from memory_graph.langgraph import MemoryGraphSaver, MemoryGraphStore
from memory_graph.openai_agents import MemoryGraphSession

address, user, key = [*sys.argv[1:], ""][:3]
subject = {"user": f"{user}@example.com"}


def answer(state: MessagesState) -> dict[str, AIMessage]:
    """The text is long enough to get a blob of its own."""
    return {"messages": AIMessage(f"Answer {len(state['messages'])}. " * 30)}


async def add_items() -> None:
    async with AsyncClient(address, api_key=key or None) as client:
        session = MemoryGraphSession(f"agent-{user}", client, metadata=subject)
        await session.add_items([{"role": "user", "content": "Hello"}])


with Client(address, api_key=key or None) as client:
    graph = StateGraph(MessagesState).add_node(answer).add_edge(START, "answer").compile(MemoryGraphSaver(client))
    for question in ("Wie spät ist es in 東京?", "And in Paris?"):
        config = {"configurable": {"thread_id": f"thread-{user}", "session_metadata": subject}}
        graph.invoke({"messages": question}, config, durability="sync")
    MemoryGraphStore(client, metadata=subject).put(("store", user), "profile", {"stars": 4})
asyncio.run(add_items())
