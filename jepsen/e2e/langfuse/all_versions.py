"""What the tests of all Python SDKs share."""

import base64
import json
import os
import subprocess
import sys
import unittest
import uuid
from importlib.metadata import version
from typing import Any

import httpx
from langfuse import Langfuse

HOST = os.environ["LANGFUSE_HOST"]
MAJOR = int(version("langfuse").split(".")[0])
QUESTION = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "Capital of France?"}]


def unique(name: str) -> str:
    return f"{name}-{uuid.uuid4()}"


def equal(got: object, want: object) -> None:
    assert got == want, f"got {got!r}, want {want!r}"


def native(path: str, **params: str) -> Any:
    """Read from the server's own API."""
    reply = httpx.get(HOST + path, params=params, auth=("", os.environ["LANGFUSE_SECRET_KEY"]))
    return reply.raise_for_status().json()


def check_session(key: str, turns: int, tokens: int) -> None:
    (session,) = native("/v1/session-summaries", session_key=key)["sessions"]
    got = session["metadata"]["user_id"], int(session["turns"]), int(session["usage"]["total_tokens"])
    equal(got, ("ada", turns, tokens))


def image_message() -> list[Any]:
    url = "data:image/png;base64," + base64.b64encode(b"\x89PNG\r\n" + os.urandom(600_000)).decode()
    return [{"role": "user", "content": [{"type": "image_url", "image_url": {"url": url}}]}]


class AllVersions:
    client = Langfuse()

    def check_media(self, stored: Any, sent: Any) -> None:
        assert "@@@langfuseMedia:" in json.dumps(stored), stored
        assert self.client.resolve_media_references(obj=stored, resolve_with="base64_data_uri") == sent

    def new_dataset(self) -> Any:
        name = unique("geography/capital cities")
        self.client.create_dataset(name=name, metadata={"level": 1})
        self.client.create_dataset_item(dataset_name=name, input={"country": "France"}, expected_output="Paris")
        dataset = self.client.get_dataset(name)
        equal([(i.input, i.expected_output) for i in dataset.items], [({"country": "France"}, "Paris")])
        return dataset

    def test_authentication(self) -> None:
        assert self.client.auth_check()
        equal(httpx.get(HOST + "/api/public/projects", auth=("pk", "wrong")).status_code, 401)

    def test_prompts(self) -> None:
        name, client = unique("support/greeting"), self.client
        client.create_prompt(name=name, prompt="Hello {{who}}", labels=["production"], config={"temperature": 0})
        client.create_prompt(name=name, prompt="Hi {{who}}")
        prompt = client.get_prompt(name, cache_ttl_seconds=0)
        equal((prompt.version, prompt.compile(who="Ada"), prompt.config), (1, "Hello Ada", {"temperature": 0}))
        client.update_prompt(name=name, version=2, new_labels=["production"])
        equal(client.get_prompt(name, cache_ttl_seconds=0).compile(who="Ada"), "Hi Ada")
        chat = unique("chat")
        client.create_prompt(name=chat, type="chat", prompt=QUESTION)
        equal(client.get_prompt(chat, version=1, type="chat").compile(), QUESTION)

    @unittest.skipUnless(MAJOR in (2, 4), "LiteLLM runs on versions 2 and 4")
    def test_litellm(self) -> None:
        key = unique("session")
        tokens = subprocess.check_output([sys.executable, "litellm_app.py", key]).split()[-1]
        check_session(key, turns=2, tokens=int(tokens))
