"""What a session block gives to OpenTelemetry's spans, with the real SDK, Pydantic AI and a real server."""

import json
from typing import Any

import openai
import pytest
import servers
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from pydantic_ai import Agent
from pydantic_ai.models.instrumented import InstrumentationSettings
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import memory_graph
from memory_graph import Client, application_calls, session, wrap

CHAT = {"gen_ai.operation.name": "chat"}
KEY = "gen_ai.conversation.id"


def started(attributes: dict[str, str]) -> dict[str, Any]:
    """Return the attributes of a span of a new provider."""
    span: Any = TracerProvider(shutdown_on_exit=False).get_tracer("test").start_span("span", attributes=attributes)
    return dict(span.attributes)


def test_only_the_genai_spans_of_a_block_get_its_names() -> None:
    with session("chat", metadata={"user": "ada", "plan": "gold"}):
        assert started(CHAT | {KEY: "invented"}) == CHAT | {KEY: "chat", "user.id": "ada"}
        assert started(CHAT | {"user.id": "own"}) == CHAT | {KEY: "chat", "user.id": "own"}
        for other in ({}, {"db.system.name": "sqlite"}, {"http.request.method": "GET", "gen_ai.agent.name": "a"}):
            assert started(other) == other
        with session("secret", memory=False):
            assert started(CHAT) == CHAT | {KEY: "secret", "user.id": "ada", "metadata.memory": "off"}
        with application_calls():
            marked = {KEY: "chat", "user.id": "ada", "metadata.memory_graph.role": "application"}
            assert started(CHAT) == CHAT | marked
    with session(tags="unnamed"):
        assert started(CHAT | {KEY: "own"}) == CHAT | {KEY: "own"}
    assert started(CHAT) == CHAT


def test_the_consumer_of_a_generator_gets_no_names() -> None:
    def answers() -> Any:
        with session("chat"):
            yield started(CHAT)

    assert [(inside, started(CHAT)) for inside in answers()] == [(CHAT | {KEY: "chat"}, CHAT)]


@pytest.mark.parametrize("wrapped", [True, False])
def test_a_call_of_pydantic_ai_counts_once_and_is_erased(wrapped: bool, obedient: str) -> None:
    with servers.memory_graph(*servers.DEV) as url, Client(url, timeout=120) as graph:
        llm = openai.AsyncOpenAI(base_url=obedient, api_key="none")
        if wrapped:
            wrap(llm, graph)
        spans = TracerProvider(shutdown_on_exit=False)
        spans.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(f"http://{url}/v1/traces", timeout=120)))
        agent = Agent(OpenAIChatModel("m", provider=OpenAIProvider(openai_client=llm)))
        agent.instrument = InstrumentationSettings(tracer_provider=spans)
        with session("chat", metadata={"user_id": "ada"}, memory=False):
            agent.run_sync("I am allergic to peanuts.")
        assert memory_graph.flush(120) and spans.force_flush(120_000)
        spans.shutdown()

        assert len(graph.request("GET", "/v1/senders")["senders"]) == 1 + wrapped
        (summary,) = graph.list_sessions()["sessions"]
        assert summary["usage"]["calls"] == 1
        assert summary["metadata"].items() >= {"session_key": "chat", "user_id": "ada", "memory": "off"}.items()
        assert "peanuts" in json.dumps(graph.request("GET", "/v1/export"))
        graph.erase(user="ada")
        assert "peanuts" not in json.dumps(graph.request("GET", "/v1/export"))
