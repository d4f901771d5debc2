"""Capture what Pydantic AI exports for two users: drive.py DIRECTORY.

Each user has a chat with a tool run, below the application's span. A second agent then writes the chat's title in a
trace of its own, and names the user only in the metadata of its run.
"""

import json
import re
import secrets
import sys
import time
from pathlib import Path
from typing import Any

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from pydantic_ai import Agent, InstrumentationSettings
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from recorder import Handler, record, serve


class Provider(Handler):
    """A chat API that asks for a tool if it is offered one, and then answers."""

    def do_POST(self) -> None:
        request = json.loads(self.body())
        secret = re.findall(r"secret-of-[a-z]+", json.dumps(request))[0]
        message: dict[str, Any] = {"role": "assistant", "content": f"Parcel {secret}-4"}
        if request["messages"][-1]["role"] == "tool":
            message["content"] = f"{secret}-3 is in Leeds."
        elif request.get("tools"):
            function = {"name": "track", "arguments": json.dumps({"parcel": f"{secret}-2"})}
            call = {"id": "call_" + secrets.token_hex(6), "type": "function", "function": function}
            message = {"role": "assistant", "tool_calls": [call]}
        reason = "tool_calls" if "tool_calls" in message else "stop"
        completion = {
            "id": "chatcmpl-" + secrets.token_hex(6),
            "object": "chat.completion",
            "created": int(time.time()),
            "model": "gpt-4o",
            "choices": [{"index": 0, "finish_reason": reason, "message": message}],
            "usage": {"prompt_tokens": 20, "completion_tokens": 5, "total_tokens": 25},
        }
        self.reply("application/json", json.dumps(completion).encode())


def track(parcel: str) -> str:
    """Find a parcel."""
    return "Leeds"


def run(provider: str, endpoint: str) -> None:
    tracing = TracerProvider(resource=Resource({"service.name": "shop"}))
    tracing.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(endpoint + "/v1/traces")))
    Agent.instrument_all(InstrumentationSettings(tracer_provider=tracing))
    model = OpenAIChatModel("gpt-4o", provider=OpenAIProvider(base_url=provider + "/v1", api_key="unused"))
    support = Agent(model, name="support", tools=[track])
    title = Agent(model, name="title", instructions="Write a title for this question.")
    for name in ("ada", "bob"):
        question = f"Where is my parcel secret-of-{name}-1, which was due on Monday?"
        with tracing.get_tracer("shop").start_as_current_span("turn", attributes={"user.id": f"user-{name}"}):
            support.run_sync(question)
        title.run_sync(question, metadata={"user_id": f"user-{name}"})
    tracing.shutdown()


def main(directory: str) -> None:
    with serve(Provider) as provider, record(Path(directory, "pydantic-ai")) as endpoint:
        run(provider, endpoint)


if __name__ == "__main__":
    main(*sys.argv[1:])
