"""An application that knows nothing of the server: two turns with a tool call, against a scripted model on loopback.

The OTEL_* variables choose the endpoint, and the first argument the exporter: grpc or http.
"""

import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from openai import OpenAI
from openinference.instrumentation.openai import OpenAIInstrumentor
from opentelemetry.exporter.otlp.proto.grpc import trace_exporter as grpc_exporter
from opentelemetry.exporter.otlp.proto.http import trace_exporter as http_exporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

PROTOCOL = sys.argv[1]
FUNCTION = {"name": "timetable", "arguments": '{"to": "Skarvik"}'}
REPLIES = [
    {"tool_calls": [{"id": "call_1", "type": "function", "function": FUNCTION}]},
    {"content": "At 14:35."},
    {"content": "Bei Sturm nicht. 🌊"},
]


class Model(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        message = {"role": "assistant", **REPLIES.pop(0)}
        body = {
            "id": f"chatcmpl-{PROTOCOL}-{len(REPLIES)}",
            "model": "scripted",
            "choices": [{"index": 0, "finish_reason": "stop", "message": message}],
            "usage": {"prompt_tokens": 10, "completion_tokens": 1, "total_tokens": 11},
        }
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


def main():
    model = HTTPServer(("127.0.0.1", 0), Model)
    threading.Thread(target=model.serve_forever, daemon=True).start()
    exporter = grpc_exporter if PROTOCOL == "grpc" else http_exporter
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(exporter.OTLPSpanExporter()))
    OpenAIInstrumentor().instrument(tracer_provider=provider)
    tracer = provider.get_tracer("app")
    client = OpenAI(base_url=f"http://127.0.0.1:{model.server_port}/v1", api_key="none")
    history = [{"role": "system", "content": "Be brief."}]

    def ask():
        reply = client.chat.completions.create(model="scripted", messages=history)
        history.append(reply.choices[0].message.model_dump(exclude_none=True))
        provider.force_flush()  # so that a call arrives before the span with its session
        return history[-1].get("tool_calls", [])

    for question in [f"When is the ferry? ({PROTOCOL})", "Und bei Sturm?"]:
        with tracer.start_as_current_span("turn", attributes={"session.id": PROTOCOL}):
            history.append({"role": "user", "content": question})
            while calls := ask():
                tool = {"openinference.span.kind": "TOOL", "tool.name": "timetable"}
                with tracer.start_as_current_span("timetable", attributes=tool):
                    result = {"tool_call_id": calls[0]["id"], "content": "14:35"}
                    history.append({"role": "tool", **result})
    provider.shutdown()


main()
