"""A support agent of the OpenAI Agents SDK with retrieval and memory. The server is at MEMORY_GRAPH_ADDRESS.

pip install ./rpc/client/python openai-agents
"""

import asyncio
import uuid

import agents
import openai
import scripted_model

import memory_graph
from memory_graph.openai_agents import MemoryGraphSession

POLICIES = [
    {"source": "policies/refunds.md", "text": "A refund is possible within 30 days of delivery."},
    {"source": "policies/shipping.md", "text": "Shipping is free for orders over 50 euros."},
]
store = memory_graph.AsyncClient()


@agents.function_tool
def search_policies(query: str) -> list[dict[str, str]]:
    """Search the shop's policies."""
    return [policy for policy in POLICIES if set(query.lower().split()) & set(policy["text"].lower().split())]


@agents.function_tool
def find_order(order_id: str) -> str:
    """Return the status of an order."""
    return f"Order {order_id}: a kettle, delivered 12 days ago"


@agents.function_tool
async def remember(run: agents.RunContextWrapper[str], fact: str) -> str:
    """Keep a fact about the customer for later conversations."""
    await store.put_memory(fact, namespace=["customers", run.context])
    return "Saved."


async def ask(user: str, text: str) -> agents.RunResult:
    recall = await store.recall(text, namespace=["customers", user])
    instructions = f"You are a shop's support agent. What you know of the customer:\n{recall['text']}"
    tools = [search_policies, find_order, remember]
    agent = agents.Agent("support", instructions=instructions, tools=tools, model=scripted_model.MODEL)
    session = MemoryGraphSession(f"ticket-{uuid.uuid4().hex[:8]}", metadata={"user_id": user})
    result = await agents.Runner.run(agent, text, session=session, context=user)
    print(f"{session.session_id}: {text}\n  {result.final_output}")
    return result


async def main() -> None:
    agents.set_tracing_disabled(True)
    agents.set_default_openai_client(memory_graph.wrap(openai.AsyncOpenAI(**scripted_model.settings())))
    await ask("ada", "Please remember that I like store credit best.")
    result = await ask("ada", "Can I get a refund for order A-17?")
    print(f"\nmemory-graph why {result.last_response_id}\nmemory-graph erase --user ada")


asyncio.run(main())
