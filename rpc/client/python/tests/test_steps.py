"""What a workflow's step asks a model is not the user's, with the real frameworks and a real server."""

import asyncio
import json
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import product
from typing import Any

import agents
import openai
import pydantic_ai
import pytest
import servers
from langchain_core.messages import AIMessage, HumanMessage
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, interrupt
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from pydantic_ai.models.instrumented import InstrumentationSettings
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import memory_graph
from memory_graph import Client, application_calls, session, wrap

ASKED = "I am vegan. Which cafe is good?"
LATER = "I also keep bees."
REVIEW = "I just moved to Berlin and love this place."
GRADE = f"Grade this review: {REVIEW}"
SUMMARIZE = f"Summarize this review: {REVIEW}"
ANSWER = "Try the Majestic."
REPLIES = {"Grade": "yes", "Summarize": "The writer likes Berlin.", "Polish": "Do try the Majestic.", "Check": "safe"}

Node = Callable[[Any], Any]


class Provider(servers.Model):
    """Replies by the first word of the last message. As the extractor, it keeps every message."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        last = request["messages"][-1]["content"]
        content = REPLIES.get(last.split()[0], ANSWER)
        if request["model"] == "extractor":
            said = [given["text"] for given in json.loads(last)["user_messages"]]
            content = json.dumps({"facts": [{"text": text, "quote": text} for text in said]})
        is_streamed, is_refused = request.get("stream"), last.startswith("Refuse")
        message = {"delta" if is_streamed else "message": {"role": "assistant", "content": content}}
        reply = servers.chat(uuid.uuid4().hex)[0] | {"choices": [{"index": 0, "finish_reason": "stop"} | message]}
        body = json.dumps({"error": {"message": "refused"}} if is_refused else reply)
        self.send_response(400 if is_refused else 200)
        self.send_header("Content-Type", "text/event-stream" if is_streamed else "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.chunk(f"data: {body}\n\ndata: [DONE]\n\n" if is_streamed else body)
        self.chunk("")


class Setup:
    def __init__(self, model: str, address: str, graph: Client) -> None:
        self.model, self.address, self.graph = model, address, graph
        self.llm = wrap(ChatOpenAI(model="m", base_url=model, api_key="none"), graph)

    def client(self, wrapped: bool = True) -> Any:
        client = openai.AsyncOpenAI(base_url=self.model, api_key="none")
        return wrap(client, self.graph) if wrapped else client

    def assert_hers(self, key: str, *messages: str) -> None:
        """Check that exactly some messages are learned, and that the others are stored as hers but not recalled."""
        assert memory_graph.flush(120)
        assert self.graph.request("POST", "/v1/search", q="Berlin", user=key)["hits"]
        recalled = self.graph.recall("vegan bees Berlin Majestic", user=key, min_relevance=0)["text"]
        assert "Berlin" not in recalled
        assert ("vegan" in recalled) == bool(messages)
        learned = self.graph.extract_memories(session_key=key, namespace=["users", "{user_id}"])
        assert sorted(memory["text"] for memory in learned["memories"]) == sorted(messages)


@pytest.fixture(scope="module")
def app() -> Iterator[Setup]:
    with servers.model(Provider) as model:
        env = {"EXTRACTION_URL": model, "EXTRACTION_MODEL": "extractor"}
        with servers.memory_graph(*servers.DEV, **env) as address, Client(address, timeout=120) as graph:
            yield Setup(model, address, graph)


class State(MessagesState):
    question: str
    notes: str
    generation: str


def chain(*nodes: Node) -> Any:
    builder = StateGraph(State).add_sequence([(f"node{index}", node) for index, node in enumerate(nodes)])
    return builder.add_edge(START, "node0").compile(InMemorySaver())


def thread(key: str) -> Any:
    return {"configurable": {"thread_id": key, "user_id": key}}


def step(app: Setup, prompt: str) -> Node:
    return lambda _: {"notes": app.llm.invoke(prompt).text}


def answer(app: Setup) -> Node:
    return lambda state: {"messages": [app.llm.invoke(state["messages"])]}


@pytest.mark.parametrize("shape", ["before", "after", "with her history", "in a subgraph", "failed"])
def test_the_steps_of_a_graph_teach_nothing(app: Setup, key: str, shape: str) -> None:
    def fail(_: State) -> None:
        with suppress(openai.BadRequestError):
            app.llm.invoke(f"Refuse {REVIEW}")

    def extend(state: State) -> None:
        app.llm.invoke([*state["messages"], HumanMessage(SUMMARIZE)])

    nodes = {
        "before": (step(app, GRADE), step(app, SUMMARIZE), answer(app)),
        "after": (answer(app), step(app, SUMMARIZE)),
        "with her history": (extend, answer(app)),
        "in a subgraph": (chain(step(app, SUMMARIZE)), answer(app)),
        "failed": (fail, answer(app)),
    }
    graph = chain(*nodes[shape])
    graph.invoke({"messages": ASKED}, thread(key))

    async def stream() -> None:
        async for _ in graph.astream({"messages": [{"role": "user", "content": LATER}]}, thread(key)):
            pass

    asyncio.run(stream())
    app.assert_hers(key, ASKED, LATER)


def test_a_question_in_retrieved_text_is_hers_but_its_graders_are_not(app: Setup, key: str) -> None:
    wrapped = f"Context: the Majestic opens at nine. Question: {ASKED}"
    check = step(app, f"Check {ASKED} against {REVIEW}")
    graph = chain(step(app, f"{GRADE} {ASKED}"), lambda _: {"generation": app.llm.invoke(wrapped).text}, check)
    graph.invoke({"question": ASKED}, thread(key))
    app.assert_hers(key, wrapped)


def test_her_message_counts_if_a_later_step_gives_the_answer(app: Setup, key: str) -> None:
    wrapped, polish = f"Context: none. {ASKED}", f"Polish {ANSWER}"
    graph = chain(step(app, GRADE), step(app, wrapped), lambda _: {"messages": [app.llm.invoke(polish)]})
    graph.invoke({"messages": [("user", ASKED)]}, thread(key))
    app.assert_hers(key, wrapped, polish)


def test_a_grader_alone_gives_no_answer(app: Setup, key: str) -> None:
    graph = chain(step(app, GRADE), lambda _: {"messages": [AIMessage("Nothing was found.")]})
    graph.invoke({"messages": ASKED}, thread(key))
    app.assert_hers(key)


def test_each_message_of_an_interrupted_graph_is_hers(app: Setup, key: str) -> None:
    def listen(_: State) -> Any:
        return {"messages": [HumanMessage(interrupt("More?"))]}

    graph = chain(answer(app), step(app, SUMMARIZE), listen, answer(app), step(app, f"{SUMMARIZE} Again."))
    graph.invoke({"messages": ASKED}, thread(key))
    graph.invoke(Command(resume=LATER), thread(key))
    app.assert_hers(key, ASKED, LATER)


def test_each_turn_of_one_long_run_is_hers(app: Setup, key: str) -> None:
    def newest_only(state: State) -> Any:
        return {"messages": [app.llm.invoke(state["messages"][-1:])]}

    def say(text: str) -> Node:
        return lambda _: {"messages": [HumanMessage(text)]}

    graph = chain(newest_only, say(LATER), newest_only, step(app, SUMMARIZE), say("I row."), newest_only)
    graph.invoke({"messages": ASKED}, thread(key))
    app.assert_hers(key, ASKED, LATER, "I row.")


@pytest.mark.parametrize("streamed", [False, True])
def test_the_guardrails_of_an_agent_teach_nothing(app: Setup, key: str, streamed: bool) -> None:
    llm = agents.OpenAIChatCompletionsModel("m", app.client())

    @agents.output_guardrail
    async def review(*_: Any) -> agents.GuardrailFunctionOutput:
        await agents.Runner.run(agents.Agent("reviewer", model=llm), SUMMARIZE)
        return agents.GuardrailFunctionOutput(None, False)

    main = agents.Agent("main", model=llm, output_guardrails=[review])

    async def converse() -> None:
        if not streamed:
            await agents.Runner.run(main, ASKED)
            return
        async for _ in agents.Runner.run_streamed(main, [{"role": "user", "content": ASKED}]).stream_events():
            pass

    with session(key, metadata={"user_id": key}):
        asyncio.run(converse())
    app.assert_hers(key, ASKED)


def test_a_marked_run_of_the_agents_sdk_teaches_nothing(app: Setup, key: str) -> None:
    agent = agents.Agent("main", model=agents.OpenAIChatCompletionsModel("m", app.client()))

    @application_calls()
    async def summarize() -> None:
        await agents.Runner.run(agent, SUMMARIZE)

    async def converse() -> None:
        await summarize()
        await agents.Runner.run(agent, ASKED)

    with session(key, metadata={"user_id": key}):
        asyncio.run(converse())
    app.assert_hers(key, ASKED)


@pytest.mark.parametrize(
    ("sender", "sign"), [("wrap", "the mark"), *product(["spans", "both"], ["the mark", "the question", "a verdict"])]
)
def test_a_step_of_pydantic_ai_teaches_nothing(app: Setup, key: str, sender: str, sign: str) -> None:
    spans = TracerProvider(shutdown_on_exit=False)
    spans.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(f"http://{app.address}/v1/traces", timeout=120)))
    agent = pydantic_ai.Agent(
        OpenAIChatModel("m", provider=OpenAIProvider(openai_client=app.client(sender != "spans")))
    )
    if sender != "wrap":
        agent.instrument = InstrumentationSettings(tracer_provider=spans)
    root = {"openinference.span.kind": "CHAIN", "input.value": ASKED} if sign == "the question" else {}

    async def converse() -> None:
        with spans.get_tracer("app").start_as_current_span("turn", attributes=root):
            with application_calls() if sign == "the mark" else session():
                await agent.run(GRADE if sign == "a verdict" else SUMMARIZE)
            await agent.run(ASKED)

    with session(key, metadata={"user_id": key}):
        asyncio.run(converse())
    assert memory_graph.flush(120) and spans.force_flush(120_000)
    spans.shutdown()
    app.assert_hers(key, ASKED)
