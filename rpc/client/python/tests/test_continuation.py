"""A wrapped client sends only what is new in a conversation."""

from typing import Any

import pytest
from test_wrap import SYSTEM, sdk, user

from memory_graph import Client, Recorder, _continuation, wrap


class Spy(Client):
    """Keeps the bodies of its requests."""

    def _send(self, request: Any, reply: Any) -> Any:
        self.bodies.append(request.body)
        return super()._send(request, reply)


@pytest.mark.parametrize("name", ["openai chat", "openai responses", "anthropic messages", "google generate"])
def test_a_call_that_continues_another_sends_only_what_is_new(name: str, url: str, model: str, key: str) -> None:
    spy, texts = Spy(url, timeout=120), []
    spy.bodies, recorder = [], Recorder(spy)
    client = wrap(sdk(name, model), recorder, session_key=key)

    def ask(system: str = "Be brief.") -> list[str]:
        """Send the history with one more exchange, and return the requests that recorded it."""
        texts.extend([f"Answer {len(texts)}"] * bool(texts) + [f"q-{key}-{len(texts)}"])
        history = [{"role": ("user", "assistant")[n % 2], "content": text} for n, text in enumerate(texts)]
        if name == "openai chat":
            client.chat.completions.create(model="m", messages=[SYSTEM | {"content": system}, *history])
        elif name == "openai responses":
            client.responses.create(model="m", instructions=system, input=history)
        elif name == "anthropic messages":
            client.messages.create(model="m", system=system, messages=history, max_tokens=9)
        else:
            contents = [{"role": ("user", "model")[n % 2], "parts": [{"text": text}]} for n, text in enumerate(texts)]
            client.models.generate_content(model="m", contents=contents, config={"system_instruction": system})
        assert recorder.flush(120)
        sent = [str(body) for body in spy.bodies]
        assert [message["content"] for message in spy.get_context(texts[-1])["messages"]] == [system, *texts]
        spy.bodies.clear()
        return sent

    ask()
    (second,), (third,) = ask(), ask("Be kind.")
    assert texts[0] not in second and "Be brief." not in second and texts[2] not in third
    texts[0] = "Edited"
    assert ["Edited" in sent for sent in ask()] == [True]
    spy.delete_session(spy.get_context(texts[-1])["session_id"])
    spy.bodies.clear()
    assert ["Edited" in sent for sent in ask()] == [False, True]
    assert recorder.dropped == 0 and "Answer" not in repr(vars(recorder._continuations))


def test_the_cache_of_calls_is_bounded_and_apart_for_each_session(monkeypatch: pytest.MonkeyPatch) -> None:
    def conversation(key: str, length: int, tools: str = "a") -> Any:
        body = {"messages": [user(str(n)) for n in range(length)], "tools": [tools]}
        return _continuation.Conversation.of({"session_key": key, "input": body})

    monkeypatch.setattr(_continuation, "MAX_CALLS", 2)
    known = _continuation.Continuations()
    for key in ("old", "ada", "bob"):
        known.remember(conversation(key, 1), key)
    assert known.shorten(conversation("old", 2)) is known.shorten(conversation("eve", 2)) is None
    same, other = (known.shorten(conversation("ada", 2, tools))["continuation"] for tools in "ab")
    assert (same["token"], same["input"], same["same_tools"]) == ("ada", {"messages": [user("1")]}, True)
    assert (other["input"]["tools"], other["same_tools"]) == (["b"], False)
