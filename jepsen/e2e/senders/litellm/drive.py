"""Capture what LiteLLM's proxy and its application export, once for each callback: drive.py DIRECTORY.

Every request uses one key, which Carol owns. Each user is named in a different way, and a guest not at all.
"""

import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.propagate import inject
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from recorder import Handler, record, serve

TIMEOUT_SECONDS = 300
# Otherwise LiteLLM downloads these files.
LOCAL_FILES = ("MODEL_COST_MAP", "ANTHROPIC_BETA_HEADERS", "AUTOROUTER_PRESETS", "BLOG_POSTS", "POLICY_TEMPLATES")
OFFLINE = {f"LITELLM_LOCAL_{name}": "True" for name in LOCAL_FILES}
VERSION_2 = {"LITELLM_OTEL_V2": "true", "OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT": "span_only"}


class Provider(Handler):
    """A chat API that repeats the question. It refuses one that begins with Refuse."""

    def do_POST(self) -> None:
        question = json.loads(self.body())["messages"][-1]["content"]
        if question.startswith("Refuse"):
            self.send_error(400)
            return
        completion = {
            "id": "chatcmpl-" + secrets.token_hex(6),
            "object": "chat.completion",
            "created": int(time.time()),
            "model": "gpt-4o",
            "choices": [{"index": 0, "finish_reason": "stop", "message": message("assistant", "About: " + question)}],
            "usage": {"prompt_tokens": 20, "completion_tokens": 5, "total_tokens": 25},
        }
        self.reply("application/json", json.dumps(completion).encode())


def message(role: str, content: str) -> dict[str, str]:
    return {"role": role, "content": content}


@contextmanager
def start_proxy(callback: str, provider: str, settings: dict[str, str]) -> Iterator[str]:
    """Run the proxy on a free loopback port, and yield its URL."""
    model = {"model": "openai/gpt-4o", "api_base": provider + "/v1", "api_key": "unused"}
    config = {
        "model_list": [{"model_name": "gpt-4o", "litellm_params": model}],
        "litellm_settings": {"callbacks": [callback], "telemetry": False},
        "router_settings": {"num_retries": 0},
        "general_settings": {"custom_auth": "virtual_key.authenticate", "master_key": "sk-" + secrets.token_hex(16)},
    }
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(Path(__file__).with_name("virtual_key.py"), directory)
        path = Path(directory, "config.yaml")
        path.write_text(json.dumps(config))
        env = os.environ | settings | OFFLINE | {"CONFIG_FILE_PATH": str(path)}
        command = [sys.executable, "-m", "uvicorn", "litellm.proxy.proxy_server:app", "--host=127.0.0.1", "--port=0"]
        with subprocess.Popen(command, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as proxy:
            try:
                yield await_address(proxy)
            finally:
                proxy.terminate()


def await_address(proxy: subprocess.Popen[str]) -> str:
    assert proxy.stdout is not None
    log = ""
    for line in proxy.stdout:
        log += line
        if ready := re.search(r"running on (http://\S+)", line):
            threading.Thread(target=proxy.stdout.read, daemon=True).start()
            return ready[1]
    sys.exit("the proxy did not start:\n" + log[-2000:])


class Application:
    """A client of the proxy that passes its trace on."""

    def __init__(self, proxy: str, endpoint: str) -> None:
        self.proxy = proxy
        self.asked: list[str] = []
        self.tracing = TracerProvider(resource=Resource({"service.name": "shop"}))
        self.tracing.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(endpoint + "/v1/traces")))

    def ask(self, question: str, headers: dict[str, str] | None = None, **fields: Any) -> None:
        self.asked.append(question)
        headers = {"Authorization": "Bearer sk-of-carol", "Content-Type": "application/json", **(headers or {})}
        inject(headers)
        body = json.dumps({"model": "gpt-4o", "messages": [message("user", question)], **fields}).encode()
        request = urllib.request.Request(self.proxy + "/v1/chat/completions", body, headers)
        try:
            urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS).close()
        except urllib.error.HTTPError as error:
            if error.code != 400 or not question.startswith("Refuse"):
                raise

    def run(self) -> None:
        span = self.tracing.get_tracer("shop").start_as_current_span
        with span("turn", attributes={"user.id": "user-ada", "session.id": "chat-1"}):
            self.ask("Where is secret-of-ada-1?")
            self.ask("Refuse secret-of-ada-2.")
        with span("turn", attributes={"user.id": "user-ada"}):
            self.ask("Where is secret-of-ada-3?")
        self.ask("Where is secret-of-bob-1?", user="user-bob")
        self.ask("Where is secret-of-bob-2?", {"x-litellm-end-user-id": "user-bob"})
        self.ask("Where is secret-of-guest-1?")
        self.tracing.shutdown()


def await_export(capture: Path, questions: list[str]) -> None:
    """Wait until the proxy has exported each question. It reports a call after it has answered."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        exported = b"".join(file.read_bytes() for file in capture.iterdir())
        questions = [question for question in questions if question.encode() not in exported]
        if not questions:
            return
        time.sleep(0.2)
    sys.exit(f"{capture.name}: the proxy did not export {questions}")


def exporter_settings(callback: str, endpoint: str) -> dict[str, str]:
    if callback == "langfuse_otel":
        return {"LANGFUSE_HOST": endpoint, "LANGFUSE_PUBLIC_KEY": "pk-unused", "LANGFUSE_SECRET_KEY": "sk-unused"}
    # Without its own span, the callback loses a call that has no traceparent: FastAPI's span has ended by then.
    own_span = {"USE_OTEL_LITELLM_REQUEST_SPAN": "true"}
    return own_span | {"OTEL_EXPORTER": "otlp_http", "OTEL_ENDPOINT": endpoint + "/v1/traces"}


def capture_callback(capture: Path, callback: str, settings: dict[str, str]) -> None:
    print("==", capture.name, flush=True)
    with serve(Provider) as provider, record(capture) as endpoint:
        with start_proxy(callback, provider, settings | exporter_settings(callback, endpoint)) as proxy:
            application = Application(proxy, endpoint)
            application.run()
            await_export(capture, application.asked)


def main(directory: str) -> None:
    for callback in ("otel", "langfuse_otel"):
        capture_callback(Path(directory, f"litellm-{callback}"), callback, {})
        capture_callback(Path(directory, f"litellm-{callback}-v2"), callback, VERSION_2)


if __name__ == "__main__":
    main(*sys.argv[1:])
