"""Transcription, speech and images through the real SDKs, against a scripted model and a real server."""

import asyncio
import base64
import io
import json
from collections.abc import Callable, Iterator
from typing import Any

import openai
import pytest
import servers
from google import genai
from test_voice import AUDIO, calls_of

import memory_graph
from memory_graph import Client, wrap

SOUND = base64.b64decode(AUDIO) * 1000
PHOTO, PICTURE = b"\x89PNG\r\n\x1a\nphoto", base64.b64encode(b"\x89PNG\r\n\x1a\npicture").decode()
TOKENS = {"input_tokens": 11, "output_tokens": 7, "total_tokens": 18}
requests: list[bytes] = []


class Media(servers.Model):
    """It does not validate requests, and refuses one that has `refuse`."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        requests.append(body)
        reply = {"error": {"message": "scripted failure"}} if b"refuse" in body else self.reply(body)
        self.send_response(400 if b"refuse" in body else 200)
        self.send_header(
            "Content-Type", {dict: "application/json", list: "text/event-stream"}.get(type(reply), "text/plain")
        )
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if isinstance(reply, list):
            self.events(reply)
        else:
            self.chunk(json.dumps(reply) if isinstance(reply, dict) else reply)
        self.chunk("")

    def reply(self, body: bytes) -> Any:
        streams = b"stream" in body.replace(b"octet-stream", b"")
        if self.path.endswith("/speech"):
            deltas = [{"type": "speech.audio.delta", "audio": AUDIO * 500}] * 3
            return [*deltas, {"type": "speech.audio.done", "usage": TOKENS}] if streams else SOUND.decode()
        if "/audio/" in self.path:
            done = {"type": "transcript.text.done", "text": "Grüß Gott", "usage": TOKENS | {"type": "tokens"}}
            whole = (
                "Grüß Gott" if b"srt" in body else {"text": "Grüß Gott", "usage": {"type": "duration", "seconds": 9}}
            )
            return [{"type": "transcript.text.delta", "delta": "Grüß"}, done] if streams else whole
        if "/images/" in self.path:
            done = {"type": "image_generation.completed", "b64_json": PICTURE, "usage": TOKENS}
            partial = {"type": "image_generation.partial_image", "b64_json": AUDIO}
            return [partial, done] if streams else {"created": 1, "data": [{"b64_json": PICTURE}], "usage": TOKENS}
        if self.path.endswith(":predict"):
            return {"predictions": [{"bytesBase64Encoded": PICTURE, "mimeType": "image/png"}]}
        parts = [{"inlineData": {"mimeType": "audio/L16", "data": AUDIO}}]
        usage = {"promptTokenCount": 11, "candidatesTokenCount": 7}
        usage |= {"candidatesTokensDetails": [{"modality": "AUDIO", "tokenCount": 7}]}
        return {
            "candidates": [{"content": {"role": "model", "parts": parts}, "finishReason": "STOP"}],
            "usageMetadata": usage,
        }


@pytest.fixture(scope="module")
def media() -> Iterator[str]:
    with servers.model(Media) as address:
        yield address


def transcribe(client: Any, model: str = "whisper-1", **options: Any) -> Any:
    return client.audio.transcriptions.create(model=model, file=("note.m4a", io.BytesIO(SOUND)), **options)


def speak(client: Any, model: str = "tts-1", **options: Any) -> Any:
    return client.audio.speech.create(model=model, input="Grüß Gott", voice="alloy", **options)


def edit(client: Any) -> Any:
    return client.images.edit(model="gpt-image-1", prompt="Grüß Gott", image=[io.BytesIO(PHOTO)])


def gemini_speech(client: Any) -> Any:
    config = {"response_modalities": ["AUDIO"]}
    return client.models.generate_content(model="gemini-2.5-flash-preview-tts", contents="Grüß Gott", config=config)


# Each call, and what its context has besides the words.
CALLS: dict[str, tuple[Callable[[Any], Any], list[str]]] = {
    "transcription": (lambda c: transcribe(c, known_speaker_references=["data:audio/wav;base64," + AUDIO]), []),
    "transcription stream": (lambda c: list(transcribe(c, "gpt-4o-transcribe", stream=True)), []),
    "unpriced subtitles": (lambda c: transcribe(c, response_format="srt"), []),
    "translation": (lambda c: c.audio.translations.create(model="whisper-1", file=SOUND), []),
    "speech": (speak, []),
    "speech events": (lambda c: speak(c, "gpt-4o-mini-tts", stream_format="sse"), []),
    "image": (lambda c: c.images.generate(model="gpt-image-1", prompt="Grüß Gott"), [PICTURE]),
    "image stream": (
        lambda c: list(c.images.generate(model="gpt-image-1", prompt="Grüß Gott", stream=True)),
        [PICTURE],
    ),
    "edit": (edit, [PICTURE, base64.b64encode(PHOTO).decode()]),
    "google image": (
        lambda c: c.models.generate_images(model="imagen-4.0-generate-001", prompt="Grüß Gott"),
        [PICTURE],
    ),
    "google speech": (gemini_speech, []),
}


@pytest.mark.parametrize("name", CALLS)
def test_a_call_is_the_applications_own_and_has_no_audio(
    name: str, media: str, graph: Client, key: str, caplog: pytest.LogCaptureFixture
) -> None:
    if "google" in name:
        price = {"model": "imagen-4.0-generate-001", "input": 0, "output": 0, "media": {"per_image": 0.04}}
        graph.request("POST", "/v1/prices", prices=[price])  # it has no list price
        client = genai.Client(vertexai=True, api_key="none", http_options={"base_url": media})
    else:
        client = openai.OpenAI(api_key="none", base_url=media)
    graph.request("POST", "/v1/memories", text="She is allergic to nuts.", user=key)
    with memory_graph.session(key, metadata={"user_id": key}):
        CALLS[name][0](wrap(client, graph, memory=True, memory_timeout=120))
    (call,) = calls_of(graph, key)
    context = json.dumps(graph.get_context(call["response_id"]), ensure_ascii=False)
    assert all(text in context for text in ["Grüß Gott", *CALLS[name][1]])
    assert (call["call_metadata"]["memory_graph.role"], call["outcome"]) == ("application", "succeeded")
    assert bool(call.get("cost")) != ("unpriced" in name)
    assert b"nuts" not in requests[-1]
    assert [record.message for record in caplog.records if record.name == "memory_graph"] == []


def test_uploads_arrive_whole(media: str, graph: Client, key: str) -> None:
    async def upload() -> None:
        client = wrap(openai.AsyncOpenAI(api_key="none", base_url=media), graph, session_key=key)
        await transcribe(client)
        await edit(client)

    asyncio.run(upload())
    assert SOUND in requests[-2] and PHOTO in requests[-1]
    assert len(calls_of(graph, key)) == 2


def test_a_refused_call_has_failed_and_unread_speech_is_abandoned(media: str, graph: Client, key: str) -> None:
    client = wrap(openai.OpenAI(api_key="none", base_url=media), graph, session_key=key)
    with pytest.raises(openai.BadRequestError):
        speak(client, instructions="refuse")
    with client.audio.speech.with_streaming_response.create(model="tts-1", input="q", voice="alloy"):
        pass
    refused, unread = calls_of(graph, key)
    assert ("scripted failure" in refused["error"], unread["outcome"]) == (True, "abandoned")
