"""A LangGraph support agent with retrieval and memory. The server is at MEMORY_GRAPH_ADDRESS.

pip install ./rpc/client/python langgraph langchain-openai
"""

import uuid

import scripted_model
from langchain_core.documents import Document
from langchain_core.retrievers import BaseRetriever
from langchain_core.runnables import RunnableConfig
from langchain_openai import ChatOpenAI
from langgraph.config import get_store
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition

import memory_graph
from memory_graph.langgraph import MemoryGraphSaver, MemoryGraphStore

POLICIES = [
    Document("A refund is possible within 30 days of delivery.", metadata={"source": "policies/refunds.md"}),
    Document("Shipping is free for orders over 50 euros.", metadata={"source": "policies/shipping.md"}),
]


class Policies(BaseRetriever):
    def _get_relevant_documents(self, query: str, **_: object) -> list[Document]:
        return [policy for policy in POLICIES if set(query.lower().split()) & set(policy.page_content.lower().split())]


def search_policies(query: str) -> str:
    """Search the shop's policies."""
    return "\n".join(policy.page_content for policy in Policies().invoke(query))


def find_order(order_id: str) -> str:
    """Return the status of an order."""
    return f"Order {order_id}: a kettle, delivered 12 days ago"


def remember(fact: str, config: RunnableConfig) -> str:
    """Keep a fact about the customer for later conversations."""
    get_store().put(("customers", config["configurable"]["user_id"]), uuid.uuid4().hex, {"fact": fact})
    return "Saved."


tools = [search_policies, find_order, remember]
llm = memory_graph.wrap(ChatOpenAI(model=scripted_model.MODEL, use_responses_api=True, **scripted_model.settings()))


def answer(state: MessagesState, config: RunnableConfig) -> MessagesState:
    facts = [item.value["fact"] for item in get_store().search(("customers", config["configurable"]["user_id"]))]
    system = "\n".join(["You are a shop's support agent. What you know of the customer:", *facts])
    return {"messages": [llm.bind_tools(tools).invoke([("system", system), *state["messages"]])]}


builder = StateGraph(MessagesState).add_node(answer).add_node(ToolNode(tools))
builder.add_edge(START, "answer").add_conditional_edges("answer", tools_condition).add_edge("tools", "answer")
agent = builder.compile(checkpointer=MemoryGraphSaver(), store=MemoryGraphStore(), name="support")

for text in ("Please remember that I like store credit best.", "Can I get a refund for order A-17?"):
    thread = {"thread_id": f"ticket-{uuid.uuid4().hex[:8]}", "user_id": "ada"}
    reply = agent.invoke({"messages": [("user", text)]}, {"configurable": thread})["messages"][-1]
    print(f"{thread['thread_id']}: {text}\n  {reply.text}")
print(f"\nmemory-graph why {reply.response_metadata['id']}\nmemory-graph erase --user ada")
