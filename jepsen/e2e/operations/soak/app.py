"""Plays conversations of the story through OpenAI's client, against a scripted model in this process.

The arguments are the sender (sdk, otlp-http or otlp-grpc) and the server's URL; the SDK takes several, with commas.
Each input line is a story.Session, or "flush" to wait until the queued calls are delivered.
Each output line is a report, as soak_traffic_test.go declares it.
"""

import contextlib
import dataclasses
import json
import logging
import os
import ssl
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

import httpx2
import memory_graph
import openai
from memory_graph._queue import Entry
from openinference.instrumentation import using_attributes
from openinference.instrumentation.openai import OpenAIInstrumentor
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter as GRPCExporter
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter as HTTPExporter
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter, SpanExportResult
from opentelemetry.trace import StatusCode, Tracer

Object = dict[str, Any]
KIND = "openinference.span.kind"


class Reporter(logging.Handler):
    """Writes the reports. A delivery gets the warnings that the libraries have logged since the previous one."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.warnings: list[str] = []
        self.output_lock = threading.Lock()

    def emit(self, record: logging.LogRecord) -> None:
        self.warnings.append(record.getMessage())

    def write(self, report: Object) -> None:
        with self.output_lock:
            print(json.dumps(report), flush=True)

    def delivered(self, calls: list[Object], began: datetime, acknowledged: bool) -> None:
        warnings = self.warnings
        self.warnings = []
        times = {"Began": began.isoformat(), "Ended": datetime.now(UTC).isoformat()}
        self.write({"Delivery": {"Calls": calls, "Acknowledged": acknowledged, "Warnings": warnings, **times}})


reporter = Reporter()


def sessions(flush: Callable[[], object]) -> Iterator[Object]:
    for line in sys.stdin.buffer:
        if line == b"flush\n":
            flush()
            continue
        session = json.loads(line)
        yield session
        reporter.write({"Played": session["Key"]})
    flush()


def chat_message(message: Object) -> Any:
    result = {"role": message["Role"], "content": message["Text"] or None}
    if message["ToolID"]:
        result["tool_call_id"] = message["ToolID"]
    for run in message["Tools"] or []:
        function = {"name": run["Name"], "arguments": json.dumps({"query": run["Query"]})}
        result.setdefault("tool_calls", []).append({"id": run["ID"], "type": "function", "function": function})
    return result


def model_reply(model: str, call: Object) -> httpx2.Response:
    if call["Error"]:
        return httpx2.Response(500, json={"error": {"message": call["Error"]}})
    usage = {
        "prompt_tokens": call["Prompt"],
        "completion_tokens": call["Completion"],
        "total_tokens": call["Prompt"] + call["Completion"],
        "prompt_tokens_details": {"cached_tokens": call["Cached"]},
    }
    choice = {"index": 0, "finish_reason": "tool_calls" if call["Output"]["Tools"] else "stop"}
    choice["delta" if call["Streamed"] else "message"] = chat_message(call["Output"])
    body = {"id": call["ID"], "object": "chat.completion", "model": model, "choices": [choice], "usage": usage}
    if not call["Streamed"]:
        return httpx2.Response(200, json=body)
    body["object"] = "chat.completion.chunk"
    events = [f"data: {json.dumps(body)}\n\n".encode(), b"data: [DONE]\n\n"]
    return httpx2.Response(200, headers={"Content-Type": "text/event-stream"}, content=iter(events))


class Model:
    """OpenAI's client on a transport that opens no connection."""

    reply: httpx2.Response

    def __init__(self) -> None:
        http = httpx2.Client(transport=httpx2.MockTransport(lambda _: self.reply))
        self.client = openai.OpenAI(base_url="http://model.invalid/v1", api_key="none", max_retries=0, http_client=http)

    def ask(self, model: str, call: Object) -> None:
        self.reply = model_reply(model, call)
        messages = [chat_message(message) for message in call["Input"]]
        with contextlib.suppress(openai.InternalServerError):
            reply = self.client.chat.completions.create(model=model, messages=messages, stream=call["Streamed"])
            if call["Streamed"]:
                list(reply)


class ReportingRecorder(memory_graph.Recorder):
    """Reports each call when the real recorder has sent or dropped it. Its time in the queue counts as waiting."""

    current_call: Object

    def _submit(self, entry: Entry) -> None:
        call = self.current_call
        began = datetime.now(UTC)

        def done(fields: Object, reply: Mapping[str, Any] | None) -> None:
            entry.done(fields, reply)
            reporter.delivered([call], began, acknowledged=reply is not None)

        super()._submit(dataclasses.replace(entry, done=done) if entry.is_call else entry)


def run_sdk(urls: str) -> None:
    tls = ssl.create_default_context(cafile=os.environ["MEMORY_GRAPH_TLS_CA"])
    tls.check_hostname = False  # the nodes share a certificate without their addresses
    model = Model()
    recorder = ReportingRecorder(memory_graph.Client(urls, tls=tls))
    memory_graph.wrap(model.client, recorder)
    for session in sessions(lambda: recorder.flush(120)):
        for turn in session["Traces"]:
            found: Any = [{"source": r["Source"], "text": r["Text"]} for r in turn["Retrievals"] or [] if r["Text"]]
            with memory_graph.session(session["Key"], metadata={"user_id": session["User"]}, documents=found):
                for call in turn["Calls"]:
                    recorder.current_call = {"Key": session["Key"], "Tokens": call["Completion"]}
                    model.ask(session["Model"], call)


class ReportingExporter(SpanExporter):
    """Reports the model calls of each batch when the real exporter has sent or dropped it."""

    def __init__(self, exporter: SpanExporter) -> None:
        self.exporter = exporter

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        began = datetime.now(UTC)
        result = self.exporter.export(spans)
        calls = [
            {"Key": attributes["session.id"], "Tokens": attributes.get("llm.token_count.completion", 0)}
            for span in spans
            if (attributes := span.attributes) and attributes[KIND] == "LLM"
        ]
        reporter.delivered(calls, began, acknowledged=result is SpanExportResult.SUCCESS)
        return result


def trace_turn(tracer: Tracer, model: Model, session: Object, turn: Object) -> None:
    owner = {"session.id": session["Key"], "user.id": session["User"]}

    def step(name: str, attributes: Object, error: str) -> None:
        with tracer.start_as_current_span(name, attributes=owner | attributes) as span:
            if error:
                span.set_status(StatusCode.ERROR, error)

    with tracer.start_as_current_span("desk", attributes=owner | {KIND: "CHAIN", "input.value": turn["Question"]}):
        for found in turn["Retrievals"] or []:
            document = {"retrieval.documents.0.document.content": found["Text"]} if found["Text"] else {}
            step("retrieve", {KIND: "RETRIEVER", **document}, found["Error"])
        for call in turn["Calls"]:
            model.ask(session["Model"], call)
            for run in call["Output"]["Tools"] or []:
                tool = {KIND: "TOOL", "tool.name": run["Name"], "output.value": run["Result"]}
                step(run["Name"], tool, run["Result"] if run["Failed"] else "")


def run_exporter(exporter: SpanExporter) -> None:
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(ReportingExporter(exporter)))
    OpenAIInstrumentor().instrument(tracer_provider=provider)
    tracer = provider.get_tracer("ferry")
    model = Model()
    for session in sessions(provider.force_flush):
        with using_attributes(session_id=session["Key"], user_id=session["User"]):
            for turn in session["Traces"]:
                trace_turn(tracer, model, session, turn)
    provider.shutdown()


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(message)s", handlers=[logging.StreamHandler(), reporter])
    logging.getLogger("opentelemetry.exporter.otlp.proto.grpc.exporter").filters.clear()  # it hides a repeated error
    match sys.argv[1:]:
        case ["sdk", urls]:
            run_sdk(urls)
        case ["otlp-http", url]:
            run_exporter(HTTPExporter(url + "/v1/traces"))
        case ["otlp-grpc", url]:
            run_exporter(GRPCExporter(url))
        case _:
            sys.exit(__doc__)
