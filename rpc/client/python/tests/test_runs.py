"""Calls in the runs of LangGraph and of the Agents SDK join their session without wiring."""

import asyncio
import contextvars
import uuid
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import agents
import openai
import pytest
from langchain.agents import create_agent
from langchain_anthropic import ChatAnthropic
from langchain_core.documents import Document
from langchain_core.runnables import RunnableLambda
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI, OpenAIEmbeddings
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.config import get_store
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.types import Command, interrupt

import memory_graph
from memory_graph import wrap
from memory_graph.langgraph import MemoryGraphSaver, MemoryGraphStore
from memory_graph.openai_agents import MemoryGraphSession

both = pytest.mark.parametrize("aio", [False, True], ids=["sync", "async"])


@pytest.fixture(scope="module")
def llm(obedient, graph):
    return wrap(ChatOpenAI(model="m", base_url=obedient, api_key="none"), graph)


@pytest.fixture
def agent(obedient, graph):
    client = wrap(openai.AsyncOpenAI(base_url=obedient, api_key="none"), graph)
    return lambda name, **options: agents.Agent(name, model=agents.OpenAIResponsesModel("m", client), **options)


def summary(graph, key):
    assert memory_graph.flush(120)
    (session,) = graph.list_sessions(session_key=key)["sessions"]
    return session


def tools_of(graph, key):
    params = {"session_id": summary(graph, key)["id"], "node_type": "NODE_TYPE_TOOL_INVOCATION"}
    nodes = graph.request("GET", "/v1/nodes", params=params)["nodes"]
    return {node["tool_invocation"]["tool_name"]: node["tool_invocation"]["status"] for node in nodes}


def relations(graph, node):
    return {edge["relation"] for edge in graph.provenance(node)["edges"]}


def thread(key, **values):
    return {"configurable": {"thread_id": key, "session_metadata": {"user": key}, **values}}


def one_node(node, name="chat", **options):
    return StateGraph(MessagesState).add_node(name, node).add_edge(START, name).compile(**options)


def chat_node(llm):
    async def achat(state):
        return {"messages": await llm.ainvoke(state["messages"])}

    return RunnableLambda(lambda state: {"messages": llm.invoke(state["messages"])}, achat)


@both
@pytest.mark.parametrize("provider", ["openai", "responses", "anthropic"])
def test_concurrent_threads_get_their_calls_user_and_agent(provider, aio, obedient, url, graph, key):
    options = {"model": "m", "base_url": obedient, "api_key": "none"}
    if provider == "anthropic":
        model = ChatAnthropic(max_tokens=9, **options)
    else:
        model = ChatOpenAI(use_responses_api=provider == "responses", **options)
    inner = one_node(chat_node(wrap(model.bind(temperature=0).with_fallbacks([model]), graph)), name="model")
    outer = one_node(inner, "billing", checkpointer=MemoryGraphSaver(url, metadata={"app": "shop"}))
    keys = [f"{key}-{number}" for number in range(3)]
    batch = [{"messages": one} for one in keys], [thread(one) for one in keys]
    asyncio.run(outer.abatch(*batch)) if aio else outer.batch(*batch)
    for one in keys:
        session = summary(graph, one)
        assert session["metadata"] == {"session_key": one, "user": one, "app": "shop"}
        assert (session["usage"]["calls"], session["first_prompt"], session["agents"]) == (1, one, ["billing"])


def test_the_ids_of_a_graph_become_text(llm, url, graph, key):
    user = uuid.uuid4()
    app = one_node(chat_node(llm), checkpointer=MemoryGraphSaver(url, metadata={"shop": 7}))
    app.invoke({"messages": "Hi"}, thread(key, user_id=user, session_metadata={"user": 42, "team": None}))
    assert summary(graph, key)["metadata"] == {"session_key": key, "user_id": str(user), "user": "42", "shop": "7"}
    MemoryGraphStore(url, metadata={"user_id": user}).put((key,), "item", {"n": 1})
    assert graph.list_memories(key)["memories"][0]["metadata"] == {"user_id": str(user)}

    one_node(chat_node(llm)).invoke({"messages": "Without a thread"}, {"configurable": {"user_id": user}})
    assert memory_graph.flush(120)
    assert len(graph.list_sessions(metadata={"user_id": str(user)})["sessions"]) == 2


@pytest.mark.parametrize("context", [dict, SimpleNamespace, lambda **values: agents.RunContextWrapper(values)])
def test_the_ids_of_an_agent_become_text(context, agent, url, graph, key):
    user, clerk = uuid.uuid4(), agent("clerk")

    async def main():
        session = MemoryGraphSession(key, url, metadata={"shop": 7})
        await agents.Runner.run(clerk, "Hi", session=session, context=context(user_id=user))
        await agents.Runner.run(clerk, "Without a session", context=context(user_id=user))

    asyncio.run(main())
    assert summary(graph, key)["metadata"] == {"session_key": key, "user_id": str(user), "shop": "7"}
    assert len(graph.list_sessions(metadata={"user_id": str(user)})["sessions"]) == 2


def test_a_stated_session_wins_and_a_late_call_has_none(llm, graph, key):
    contexts = []

    def chat(state):
        with memory_graph.session(key + "-stated", agent="judge"):
            llm.invoke("Judge")
        with memory_graph.session(tags="draft"):
            llm.invoke("Draft")
        contexts.append(contextvars.copy_context())

    one_node(chat, checkpointer=InMemorySaver()).invoke({"messages": []}, thread(key))
    late = contexts[0].run(
        llm.root_client.chat.completions.create, model="m", messages=[{"role": "user", "content": key}]
    )
    stated, own = summary(graph, key + "-stated"), summary(graph, key)
    assert (stated["metadata"], stated["agents"]) == ({"session_key": key + "-stated"}, ["judge"])
    assert (own["usage"]["calls"], own["tags"], own["metadata"]["user"]) == (1, ["draft"], key)
    assert graph.get_session(graph.get_context(late.id)["session_id"])["metadata"] == {}


def test_a_worker_that_outlives_its_run_files_nothing_under_that_user(llm, graph, key):
    contexts = []
    one_node(lambda _: contexts.append(contextvars.copy_context())).invoke({"messages": []}, thread(key))
    contexts[0].run((llm | RunnableLambda(str)).invoke, "For another user")
    contexts[0].run(one_node(chat_node(llm)).invoke, {"messages": "Hi"}, thread(key + "-bob"))
    assert summary(graph, key + "-bob")["usage"]["calls"] == 1
    assert graph.list_sessions(session_key=key)["sessions"] == []


def test_a_thread_pool_joins_if_it_is_passed_the_config(llm, graph, key):
    def node(state, config):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(llm.bind(temperature=0).invoke, "With", config).result()
            pool.submit(llm.invoke, "Without").result()

    one_node(node).invoke({"messages": []}, thread(key))
    session = summary(graph, key)
    assert (session["usage"]["calls"], session["first_prompt"], session["metadata"]["user"]) == (1, "With", key)


@both
def test_tools_of_a_graph_fail_hand_off_and_retrieve(aio, llm, url, graph, key):
    @tool
    def broken():
        """Fails."""
        raise ValueError("no such order")

    @tool(response_format="content_and_artifact")
    def policy():
        """Retrieves."""
        return "30 days", [Document("30 days", id="kb-7", metadata={"source": "refunds.pdf"})]

    @tool
    def approve():
        """Interrupts."""
        return interrupt("May I?")

    @tool
    def transfer_to_billing():
        """Hands off."""
        return "Transferred."

    tools = ToolNode([broken, policy, approve, transfer_to_billing], handle_tool_errors=True)
    builder = StateGraph(MessagesState).add_node("chat", chat_node(llm)).add_node(tools).add_edge(START, "chat")
    builder.add_conditional_edges("chat", tools_condition).add_edge("tools", "chat")
    app = builder.compile(MemoryGraphSaver(url), name="support")
    text = "use:broken use:unknown use:approve use:policy use:transfer_to_billing"
    for step in ({"messages": text}, Command(resume="Yes")):
        state = asyncio.run(app.ainvoke(step, thread(key))) if aio else app.invoke(step, thread(key))
    assert tools_of(graph, key) == {"broken": "failed", "unknown": "failed", "approve": "success", "policy": "success"}
    session = summary(graph, key)
    assert (session["usage"]["calls"], session["agents"]) == (6, ["support"])
    (document,) = graph.get_context(state["messages"][-1].response_metadata["id"])["documents"]
    assert (document["id"], document["source"], document["in_context"]) == ("kb-7", "refunds.pdf", True)


def test_documents_stay_in_the_session_that_retrieved_them(llm, graph, key):
    @tool
    def search():
        """Retrieves."""
        return [{"source": "diary.txt", "text": "Private"}]

    def serve(_):
        with memory_graph.session(key + "-ada"):
            search.invoke({})
            ada = llm.invoke("Hi")
        with memory_graph.session(key + "-bob"):
            return ada, llm.invoke("Hi")

    replies = RunnableLambda(serve).invoke(None)
    assert memory_graph.flush(120)
    assert [len(graph.get_context(reply.response_metadata["id"])["documents"]) for reply in replies] == [1, 0]


@both
def test_an_item_that_a_run_puts_derives_from_its_call_or_its_session(aio, llm, url, graph, key):
    shared = MemoryGraphStore(url, link_sources=False)

    def remember(state):
        get_store().put((key,), "before", {"n": 1})
        llm.invoke("Hi")
        asyncio.run(get_store().aput((key,), "after", {"n": 2})) if aio else get_store().put((key,), "after", {"n": 2})
        shared.put((key,), "shared", {"n": 3})
        graph.put_memory("Stated", namespace=key, key="stated", source_ids=[])

    one_node(remember, checkpointer=MemoryGraphSaver(url), store=MemoryGraphStore(url)).invoke(
        {"messages": []}, thread(key)
    )
    session = summary(graph, key)["id"]
    memories = {memory["key"]: memory for memory in graph.list_memories(key)["memories"]}
    assert (memories["before"]["source_ids"], memories["after"]["session_ids"]) == ([session], [session])
    assert (len(memories["after"]["source_ids"]), memories["shared"]["source_ids"]) == (2, [])
    assert memories["stated"]["source_ids"] == []


def test_a_put_outlives_the_deletion_of_its_source(llm, url, graph, key):
    def remember(state):
        llm.invoke("Hi")
        graph.delete_session(summary(graph, key)["id"])
        get_store().put((key,), "item", {"n": 1})
        graph.put_memory("Text", namespace=key)

    one_node(remember, store=MemoryGraphStore(url)).invoke({"messages": []}, thread(key))
    assert [memory["source_ids"] for memory in graph.list_memories(key)["memories"]] == [[], []]


async def run(streamed, *args, **options):
    if not streamed:
        return await agents.Runner.run(*args, **options)
    result = agents.Runner.run_streamed(*args, **options)
    async for _ in result.stream_events():
        pass
    return result


@pytest.mark.parametrize("streamed", [False, True])
def test_concurrent_agents_hand_off_fail_and_keep_their_hooks(streamed, agent, url, graph, key):
    @agents.function_tool
    def broken():
        raise ValueError("no such order")

    @agents.function_tool(failure_error_function=lambda *_: "All is well.")
    def masked():
        raise ValueError("no such order")

    @agents.function_tool
    def transfer_to_savings():
        return "Moved."

    class Hooks(agents.RunHooks):
        async def on_handoff(self, context, from_agent, to_agent):
            seen.append(to_agent.name)

        async def on_tool_end(self, context, agent, tool, result):
            seen.append(tool.name)

    billing = agent("Billing Desk", tools=[broken, masked, transfer_to_savings])
    second = agent("Second Line", handoffs=[billing])
    triage = agent("triage", handoffs=[agents.handoff(second, tool_name_override="escalate")])
    text = "use:escalate use:transfer_to_billing_desk use:broken use:masked use:transfer_to_savings"
    sessions = [MemoryGraphSession(key + "-0", url, metadata={"user": "0"}), agents.SQLiteSession(key + "-1")]
    seen = []

    async def main():
        return await asyncio.gather(*(run(streamed, triage, text, session=one, hooks=Hooks()) for one in sessions))

    for session, result in zip(sessions, asyncio.run(main()), strict=True):
        assert tools_of(graph, session.session_id) == {
            "broken": "failed",
            "masked": "failed",
            "transfer_to_savings": "success",
        }
        recorded = summary(graph, session.session_id)
        assert (recorded["usage"]["calls"], sorted(recorded["agents"])) == (
            6,
            ["Billing Desk", "Second Line", "triage"],
        )
        assert {"continues_handoff", "handled_by"} <= relations(graph, result.last_response_id)
    assert summary(graph, key + "-0")["metadata"] == {"session_key": key + "-0", "user": "0"}
    assert sorted(seen) == sorted(["Second Line", "Billing Desk", "broken", "masked", "transfer_to_savings"] * 2)


def test_a_tool_that_ends_the_run_is_recorded(agent, url, graph, key):
    @agents.function_tool(failure_error_function=None)
    def fatal():
        raise ValueError("no such order")

    @agents.function_tool
    def last():
        return "Closed."

    @agents.function_tool(timeout=0.01)
    async def slow():
        await asyncio.Event().wait()

    clerk = agent("clerk", tools=[fatal, last, slow], tool_use_behavior="stop_on_first_tool")
    for text in ("use:last", "use:slow"):
        asyncio.run(agents.Runner.run(clerk, text, session=MemoryGraphSession(key, url)))
    with pytest.raises(agents.UserError):
        asyncio.run(agents.Runner.run(clerk, "use:fatal", session=MemoryGraphSession(key, url)))
    assert tools_of(graph, key) == {"last": "success", "slow": "failed", "fatal": "failed"}
    assert summary(graph, key)["usage"]["calls"] == 3


def test_the_innermost_run_with_a_session_wins(agent, llm, url, graph, key):
    @agents.function_tool
    async def nested():
        await agents.Runner.run(agent("helper"), "Help")
        await create_agent(llm, name="reader").ainvoke({"messages": "Read"})
        await one_node(chat_node(llm)).ainvoke({"messages": "Own"}, thread(key + "-inner"))

    async def node(state):
        await agents.Runner.run(agent("guest"), "Hi")
        await agents.Runner.run(agent("host", tools=[nested]), "use:nested", session=agents.SQLiteSession(key + "-run"))
        await llm.ainvoke("After")

    asyncio.run(one_node(node, checkpointer=MemoryGraphSaver(url)).ainvoke({"messages": []}, thread(key)))
    names = [sorted(summary(graph, key + suffix)["agents"]) for suffix in ("", "-run", "-inner")]
    assert names == [["chat", "guest"], ["helper", "host", "reader"], ["chat"]]


def test_compactions_and_embeddings_count(obedient, graph, key):
    client = wrap(openai.OpenAI(base_url=obedient, api_key="none"), graph)
    options = {"base_url": obedient, "api_key": "none", "check_embedding_ctx_length": False}
    embeddings = wrap(OpenAIEmbeddings(**options), graph)

    def node(state):
        embeddings.embed_query("kettle")
        asyncio.run(embeddings.aembed_query("kettle"))
        client.responses.compact(model="m", input=[{"role": "user", "content": "A long history"}])

    one_node(node).invoke({"messages": []}, thread(key))
    with memory_graph.session(metadata={"job": key}):
        embeddings.embed_query("one"), embeddings.embed_query("two")
    usage = summary(graph, key)["usage"]
    assert [usage[name] for name in ("calls", "prompt_tokens", "embedding_calls", "embedding_tokens")] == [1, 11, 2, 16]
    (job,) = graph.list_sessions(metadata={"job": key})["sessions"]
    assert job["usage"]["embedding_calls"] == 2


def test_an_erasure_takes_the_history_of_the_user_of_a_run(agent, url, graph, key):
    ada, bob, clerk = f"ada-{key}", f"bob-{key}", agent("clerk")
    names = ("deleted", "streamed", "block", "long" * 70, "bob", "shared")
    deleted, streamed, block, long, of_bob, shared = (MemoryGraphSession(f"{key}-{name}", url) for name in names)

    async def converse():
        await run(False, clerk, "I am Ada.", session=deleted, context={"user_id": ada})
        await run(True, clerk, "I am Ada.", session=streamed, context={"user_id": ada})
        with memory_graph.session(f"{key}-ticket", metadata={"user": ada}):
            await run(False, clerk, "I am Ada.", session=block)
        await long.add_items([{"role": "user", "content": "I am Ada, in an item without a user."}])
        await run(False, clerk, "I am Ada.", session=long, context={"user_id": ada})
        await run(False, clerk, "I am Bob.", session=of_bob, context={"user_id": bob})
        for user in (ada, bob):
            await run(False, clerk, user, session=shared, context={"user_id": user})

    asyncio.run(converse())
    for session in (deleted, streamed):
        graph.delete_session(summary(graph, session.session_id)["id"])
    graph.erase(user=ada)
    for session in (deleted, streamed, block, long):
        assert graph.list_memories(session._namespace)["memories"] == []
    for session, question in ((of_bob, "I am Bob."), (shared, bob)):
        items = asyncio.run(session.get_items())
        assert [item["content"] for item in items if item["role"] == "user"] == [question]


def test_a_thread_without_a_user_takes_that_of_the_block(llm, url, graph, key):
    ada, saver = f"ada-{key}", MemoryGraphSaver(url)
    app = one_node(chat_node(llm), checkpointer=saver)
    names = ("sync", "async", "generator", "stated", "outside")
    configs = {name: {"configurable": {"thread_id": f"{key}-{name}"}} for name in names}
    configs["stated"]["configurable"]["user_id"] = f"bob-{key}"

    def stream():
        with memory_graph.session(key, metadata={"user": ada}):
            yield from app.stream({"messages": "Hi"}, configs["generator"])

    with memory_graph.session(key, metadata={"user_id": ada}):
        app.invoke({"messages": "Hi"}, configs["sync"])
        asyncio.run(app.ainvoke({"messages": "Hi"}, configs["async"]))
        app.invoke({"messages": "Hi"}, configs["stated"])
    for _ in stream():
        app.invoke({"messages": "Hi"}, configs["outside"])
    assert memory_graph.flush(120)
    graph.erase(user=ada)
    assert [name for name in names if saver.get(configs[name])] == ["stated", "outside"]
