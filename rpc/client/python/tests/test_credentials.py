"""The providers' real SDKs, against a model whose errors quote the request's credentials."""

import json
import uuid
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import anthropic
import httpx2
import openai
import pytest
import servers
from google import genai
from google.oauth2.credentials import Credentials
from test_wrap import CALLS, STREAMS, both, chat, message, run

from memory_graph import flush, wrap

KEY, HEADER, QUERY = "dummy-key-0001", "dummy-header-0002", "dummy/query+0003"
HEADERS = {"X-Gateway-Token": HEADER, "X-Team": "ordinary-value"}


class Quoting(servers.Model):
    """q-status is refused, q-long has the key where an error is cut, and the others fail after HTTP 200."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        quoted = " ".join(value for value in (self.path, *self.headers.values()) if "dummy" in value or "ordi" in value)
        error = {"code": 401, "type": "api_error", "message": f"Refused: {quoted}"}
        is_stream = json.loads(body).get("stream") or "stream" in self.path
        status, reply = 200, json.dumps({"type": "error", "error": error})
        if "q-status" in body:
            status = 401
        elif "q-long" in body:
            status, reply = 401, "x" * 4086 + KEY
        elif is_stream and "/responses" in self.path:
            whole, first, _ = servers.responses(uuid.uuid4().hex)
            failed = {"type": "response.failed", "response": whole | {"status": "failed", "error": error}}
            reply = "".join(f"data: {json.dumps(event)}\n\n" for event in [*first, failed])
        elif is_stream:
            reply = ("event: error\n" if "/messages" in self.path else "") + f"data: {reply}\n\n"
        self.send_response(status)
        self.send_header("Content-Type", "text/event-stream" if reply.endswith("\n") else "application/json")
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply.encode())


@pytest.fixture(scope="module")
def quoting() -> Iterator[str]:
    with servers.model(Quoting) as address:
        yield address


def sdk(name: str, model: str, aio: bool = False, api_key: str = KEY) -> Any:
    if name.startswith("google"):
        return genai.Client(api_key=api_key, http_options={"base_url": model})
    if name.startswith("openai"):
        return (openai.AsyncOpenAI if aio else openai.OpenAI)(api_key=api_key, base_url=model, max_retries=0)
    return (anthropic.AsyncAnthropic if aio else anthropic.Anthropic)(api_key=api_key, base_url=model, max_retries=0)


def stored(url: str, key: str) -> str:
    assert flush()
    return httpx2.post(f"http://{url}/v1/export", json={"session_keys": [key]}, timeout=120, trust_env=False).text


@both
@pytest.mark.parametrize("name", CALLS)
def test_an_error_does_not_keep_the_key(name: str, aio: bool, url: str, quoting: str, key: str) -> None:
    for case in ("q-status", "q-body") if name in STREAMS or name == "openai chat" else ("q-status",):
        client = wrap(sdk(name, quoting, aio), url, session_key=key + case)
        with suppress(openai.APIError, anthropic.APIError, genai.errors.APIError):
            run(name, client, aio, case)
        text = stored(url, key + case)
        assert "Refused: " in text and "[credential]" in text and "dummy" not in text


EXTRAS = {"extra_headers": HEADERS, "extra_query": {"api-key": QUERY}}
WITH_OPTIONS = {
    "openai": lambda c: c.chat.completions.create(**chat("q-status"), **EXTRAS),
    "openai embedding": lambda c: c.embeddings.create(model="m", input="q-status", **EXTRAS),
    "anthropic": lambda c: c.messages.create(**message("q-status"), **EXTRAS),
    "google": lambda c: c.models.generate_content(
        model="m", contents="q-status", config={"http_options": {"headers": HEADERS}}
    ),
    "google embedding": lambda c: c.models.embed_content(
        model="m", contents="q-status", config={"http_options": {"headers": HEADERS}}
    ),
    "google interaction": lambda c: c.interactions.create(model="m", input="q-status", extra_headers=HEADERS),
}


@pytest.mark.parametrize("name", WITH_OPTIONS)
def test_the_credentials_in_options_are_not_kept(name: str, url: str, quoting: str, key: str) -> None:
    with pytest.raises(Exception, match=HEADER):  # the application's own error is unchanged
        WITH_OPTIONS[name](wrap(sdk(name, quoting), url, session_key=key))
    text = stored(url, key)
    assert "ordinary-value" in text and "dummy" not in text


def test_an_access_token_of_vertex_ai_is_not_kept(url: str, quoting: str, key: str) -> None:
    options = {"project": "p", "location": "l", "http_options": {"base_url": quoting}}
    client = wrap(genai.Client(vertexai=True, credentials=Credentials(KEY), **options), url, session_key=key)
    with pytest.raises(genai.errors.APIError, match=KEY):
        client.models.generate_content(model="m", contents="q-status")
    text = stored(url, key)
    assert "Bearer [credential]" in text and "dummy" not in text


@pytest.mark.parametrize(("api_key", "text"), [(KEY, "q-long"), (KEY + "\n", "q-status")], ids=["cut", "newline"])
def test_a_cut_or_malformed_key_is_not_kept(api_key: str, text: str, url: str, quoting: str, key: str) -> None:
    with pytest.raises(openai.APIError):
        run("openai chat", wrap(sdk("openai", quoting, api_key=api_key), url, session_key=key), False, text)
    assert "dummy" not in stored(url, key)
