"""Costs of replies that the providers' own types have validated. The prices are those of LiteLLM and genai-prices."""

import json
from collections.abc import Iterator
from typing import Any

import anthropic
import httpx
import httpx2
import openai
import pytest
import servers
from anthropic.types.beta import BetaUsage
from google import genai
from google.genai.types import GenerateContentResponseUsageMetadata
from openai.types.responses import ResponseUsage

import memory_graph
from memory_graph import Client, session, wrap

UNCACHED = {"cache_creation_input_tokens": 0, "cache_read_input_tokens": 0}
COUNTS = {"input_tokens": 20_000, "output_tokens": 1000, **UNCACHED}
COMPACTION = {"type": "compaction", "input_tokens": 160_000, "output_tokens": 2000, **UNCACHED}
MESSAGE = {"type": "message", **COUNTS}
ADVISOR = {"type": "advisor_message", "model": "claude-fable-5", **COUNTS}


@pytest.fixture(scope="module")
def graph() -> Iterator[Client]:
    """A server of its own, because other tests set prices."""
    with servers.memory_graph(*servers.DEV) as address, Client(address, timeout=120) as client:
        yield client


def provider(sdk: Any, graph: Client, body: dict[str, Any], events: list[dict[str, Any]]) -> Any:
    def respond(request: httpx2.Request) -> httpx2.Response:
        if not json.loads(request.content).get("stream"):
            return httpx2.Response(200, json=body)
        text = "".join(f"event: {event.get('type', '')}\ndata: {json.dumps(event)}\n\n" for event in events)
        return httpx2.Response(200, text=text, headers={"content-type": "text/event-stream"})

    http = httpx2.Client(transport=httpx2.MockTransport(respond))
    return wrap(sdk(api_key="none", base_url="http://127.0.0.1:1", http_client=http), graph)


def cost(graph: Client, user: str) -> float:
    memory_graph.flush()
    reply = graph.usage(user=user)
    assert (reply["total"]["calls"], reply.get("warnings") or []) == (1, [])
    return reply["total"]["cost"]


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize(
    ("members", "want"),
    [
        ({"iterations": [COMPACTION, MESSAGE]}, 0.975),
        ({"iterations": [COMPACTION, MESSAGE], "speed": "fast"}, 1.95),
        ({"iterations": [MESSAGE | {"output_tokens": 0}, ADVISOR, MESSAGE]}, 0.475),
        ({"speed": "standard"}, 0.125),
    ],
)
def test_anthropic(members: dict[str, Any], want: float, stream: bool, graph: Client, key: str) -> None:
    usage = BetaUsage.model_validate({**COUNTS, "service_tier": "standard", **members}).to_dict()
    start = {"id": key, "type": "message", "role": "assistant", "model": "claude-opus-5", "content": []}
    last = {"output_tokens": 1000, "iterations": usage.get("iterations")}
    events = [
        {"type": "message_start", "message": start | {"usage": usage | {"output_tokens": 1, "iterations": None}}},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": key}},
        {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": last},
        {"type": "message_stop"},
    ]
    body = start | {"content": [{"type": "text", "text": key}], "usage": usage}
    create = provider(anthropic.Anthropic, graph, body, events).beta.messages.create
    with session(key, metadata={"user_id": key}):
        list(create(model="claude-opus-5", max_tokens=9, messages=[{"role": "user", "content": key}], stream=stream))
    assert cost(graph, key) == want


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize(
    ("tier", "long_writes", "want"), [("default", 0, 0.3), ("default", 8000, 0.4), ("ultrafast", 8000, 2.4)]
)
def test_openai(tier: str, long_writes: int, want: float, stream: bool, graph: Client, key: str) -> None:
    lifetimes = {"ttl_12h_tokens": long_writes, "ttl_30m_tokens": 20_000 - long_writes}
    details = {"cached_tokens": 0, "cache_write_tokens": 20_000, "cache_write_tokens_details": lifetimes}
    counts = {"input_tokens": 20_000, "output_tokens": 1000, "total_tokens": 21_000, "input_tokens_details": details}
    usage = ResponseUsage.model_validate(counts | {"output_tokens_details": {"reasoning_tokens": 0}}).to_dict()
    output = [{"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": key}]}]
    body = {"id": key, "object": "response", "model": "gpt-6-astra", "service_tier": tier, "output": output}
    body |= {"status": "completed", "usage": usage}
    client = provider(openai.OpenAI, graph, body, [{"type": "response.completed", "response": body}])
    with session(key, metadata={"user_id": key}):
        list(client.responses.create(model="gpt-6-astra", input=key, stream=stream))
    assert cost(graph, key) == want


@pytest.mark.parametrize(
    ("traffic", "want"), [("ON_DEMAND", 0.0375), ("ON_DEMAND_FLEX", 0.01875), ("ON_DEMAND_PRIORITY", 0.0675)]
)
def test_gemini(traffic: str, want: float, graph: Client, key: str) -> None:
    counts = {"prompt_token_count": 20_000, "candidates_token_count": 1000, "traffic_type": traffic}
    usage = GenerateContentResponseUsageMetadata.model_validate(counts).to_json_dict()
    call = {"model": "gemini-3.8-flash", "usage": usage, "end_time": "2027-01-02T12:00:00Z"}
    graph.record_call(input=key, output=key, session_key=key, session_metadata={"user_id": key}, **call)
    assert cost(graph, key) == want


@pytest.mark.parametrize("host", ["Kimi", "Groq"])
def test_usage_elsewhere_in_a_stream(host: str, graph: Client, key: str) -> None:
    usage = {"usage": {"prompt_tokens": 100_000, "completion_tokens": 1000, "total_tokens": 101_000}}
    choice = {"index": 0, "delta": {"content": key}, "finish_reason": "stop"}
    last = {"choices": [choice | usage]} if host == "Kimi" else {"choices": [choice], "x_groq": usage}
    create = provider(openai.OpenAI, graph, {}, [{"id": key, "model": "gpt-4o", **last}]).chat.completions.create
    with session(key, metadata={"user_id": key}):
        list(create(model="gpt-4o", messages=[{"role": "user", "content": key}], stream=True))
    assert cost(graph, key) == 0.26


def test_a_function_that_raises_under_googles_sdk_is_a_failure(graph: Client, key: str) -> None:
    def track(parcel: int) -> str:
        """Finds a parcel."""
        raise TimeoutError

    parts = iter([{"functionCall": {"name": "track", "args": {"parcel": 7}}}, {"text": "Sorry."}])

    def respond(_: httpx.Request) -> httpx.Response:
        content = {"role": "model", "parts": [next(parts)]}
        return httpx.Response(200, json={"candidates": [{"content": content, "finishReason": "STOP"}]})

    options = {"base_url": "http://127.0.0.1:1", "client_args": {"transport": httpx.MockTransport(respond)}}
    client = wrap(genai.Client(api_key="none", http_options=options), graph)
    with session(key, metadata={"user_id": key}):
        client.chats.create(model="gemini-2.5-flash", config={"tools": [track]}).send_message(key)
    memory_graph.flush()
    total = graph.usage(user=key)["total"]
    assert (total["tool_calls"], total["tool_failures"]) == (1, 1)
