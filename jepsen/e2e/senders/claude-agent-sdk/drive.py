"""Runs the Claude Agent SDK for two users against a scripted Anthropic provider, and records what it exports.

Each user has two turns. In the first, the model runs two in-process MCP tools, of which one fails, and a subagent that
runs one more. The provider refuses the second turn. That makes six calls and four tool runs for each user.
"""

import asyncio
import json
import re
import sys
import uuid
from pathlib import Path
from typing import Any

from claude_agent_sdk import AgentDefinition, ClaudeAgentOptions, ResultMessage, create_sdk_mcp_server, query, tool
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from recorder import Handler, record, serve

MODEL = "claude-sonnet-4-6"
Block = dict[str, Any]

NO_OTHER_TRAFFIC = {
    "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1",
    "DISABLE_AUTOUPDATER": "1",
    "DISABLE_ERROR_REPORTING": "1",
    "DISABLE_TELEMETRY": "1",
}
EVENTS = {
    "CLAUDE_CODE_ENABLE_TELEMETRY": "1",
    "OTEL_LOGS_EXPORTER": "otlp",
    "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
    "OTEL_LOG_USER_PROMPTS": "1",
    "OTEL_LOG_TOOL_DETAILS": "1",
}
SPANS = {"OTEL_TRACES_EXPORTER": "otlp", "CLAUDE_CODE_ENHANCED_TELEMETRY_BETA": "1"}
SETUPS = {
    "claude-agent-sdk": EVENTS | SPANS,
    "claude-agent-sdk-events": EVENTS,
    "claude-agent-sdk-terminal": EVENTS | {"TERM": "xterm-256color"},
}


def new_id(prefix: str) -> str:
    return f"{prefix}_{uuid.uuid4().hex[:16]}"


def text(content: str) -> Block:
    return {"type": "text", "text": content}


def use(name: str, **arguments: object) -> Block:
    return {"type": "tool_use", "id": new_id("toolu"), "name": name, "input": arguments}


def reply_to(messages: list[Block]) -> list[Block]:
    """Return the blocks of the next reply, or none for a refusal."""
    task, secret = re.findall(r"(Find|Check|Refuse) (secret-of-[a-z]+)", json.dumps(messages))[0]
    if task == "Refuse":
        return []
    script = [[use("mcp__shop__track", parcel=f"{secret}-4")], [text(f"{secret}-5 is open.")]]
    if task == "Find":
        script = [
            [use("mcp__shop__track", parcel=f"{secret}-2"), use("mcp__shop__refund", parcel=f"{secret}-3")],
            [
                use(
                    "Agent",
                    description="depot",
                    prompt=f"Check {secret}.",
                    subagent_type="depot",
                    run_in_background=False,
                )
            ],
            [text(f"{secret}-6 is in Leeds.")],
        ]
    return script[sum(message["role"] == "assistant" for message in messages)]


def stream_of(blocks: list[Block]) -> bytes:
    usage = {"input_tokens": 100, "cache_read_input_tokens": 20, "cache_creation_input_tokens": 10, "output_tokens": 1}
    message = {
        "id": new_id("msg"),
        "type": "message",
        "role": "assistant",
        "model": MODEL,
        "content": [],
        "usage": usage,
    }
    events: list[Block] = [{"type": "message_start", "message": message}]
    for index, block in enumerate(blocks):
        if block["type"] == "text":
            start = block | {"text": ""}
            delta = {"type": "text_delta", "text": block["text"]}
        else:
            start = block | {"input": {}}
            delta = {"type": "input_json_delta", "partial_json": json.dumps(block["input"])}
        events += [
            {"type": "content_block_start", "index": index, "content_block": start},
            {"type": "content_block_delta", "index": index, "delta": delta},
            {"type": "content_block_stop", "index": index},
        ]
    reason = "end_turn" if blocks[0]["type"] == "text" else "tool_use"
    events += [
        {"type": "message_delta", "delta": {"stop_reason": reason}, "usage": {"output_tokens": 10}},
        {"type": "message_stop"},
    ]
    return "".join(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in events).encode()


class Provider(Handler):
    def do_POST(self) -> None:
        blocks = reply_to(json.loads(self.body())["messages"])
        refusal = {"type": "error", "error": {"type": "invalid_request_error", "message": "scripted refusal"}}
        self.send_response(200 if blocks else 400)
        self.send_header("request-id", new_id("req"))
        self.send_header("Content-Type", "text/event-stream" if blocks else "application/json")
        self.end_headers()
        self.wfile.write(stream_of(blocks) if blocks else json.dumps(refusal).encode())


@tool("track", "Find a parcel.", {"parcel": str})
async def track(arguments: Block) -> Block:
    return {"content": [text("Leeds")]}


@tool("refund", "Refund a parcel.", {"parcel": str})
async def refund(arguments: Block) -> Block:
    return {"content": [text("too early")], "is_error": True}


async def fails(prompt: str, env: dict[str, str]) -> bool:
    """Run a turn, and report whether it ended with an error."""
    options = ClaudeAgentOptions(
        model=MODEL,
        env=env,
        cwd=Path.home(),
        setting_sources=[],
        tools=["Agent"],
        allowed_tools=["Agent", "mcp__shop__track", "mcp__shop__refund"],
        mcp_servers={"shop": create_sdk_mcp_server("shop", tools=[track, refund])},
        agents={"depot": AgentDefinition(description="Checks depots.", prompt="Be brief.", tools=["mcp__shop__track"])},
    )
    failed = False
    try:
        async for message in query(prompt=prompt, options=options):
            failed = failed or isinstance(message, ResultMessage) and message.is_error
    except Exception:
        if not failed:  # the SDK raises after it has yielded a failed result
            raise
    return failed


def run(endpoint: str, env: dict[str, str]) -> None:
    provider = TracerProvider(resource=Resource({"service.name": "shop"}))
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(f"{endpoint}/v1/traces")))
    tracer = provider.get_tracer("shop")
    for name in ("ada", "bob"):
        for task in ("Find", "Refuse"):
            with tracer.start_as_current_span("turn", attributes={"user.id": f"user-{name}"}):
                failed = asyncio.run(fails(f"{task} secret-of-{name}-1.", env))
            if failed != (task == "Refuse"):
                raise SystemExit(f"the turn {task} of {name} did not follow the script")
    provider.shutdown()


def main() -> None:
    for name, setup in SETUPS.items():
        with serve(Provider) as url, record(Path(sys.argv[1], name)) as endpoint:
            addresses = {"ANTHROPIC_BASE_URL": url, "OTEL_EXPORTER_OTLP_ENDPOINT": endpoint}
            run(endpoint, NO_OTHER_TRAFFIC | setup | addresses | {"ANTHROPIC_API_KEY": "dummy"})


if __name__ == "__main__":
    main()
