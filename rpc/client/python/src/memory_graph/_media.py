"""Transcription, speech and image calls. The server reads the provider's own forms, so this only leaves out audio."""

import base64
from dataclasses import dataclass
from typing import Any

from . import _json
from .types import Json

OPERATIONS = ("transcription", "speech", "image")
# The limit for all images of one edit. The server refuses more, and the call's cost would be lost with them.
MAX_UPLOAD_BYTES = 11 << 20
# Only this much of the end of a speech response is kept: its last event has the usage, and the rest is audio.
SPEECH_TAIL_BYTES = 4096
_AUDIO_MEMBERS = ("known_speaker_references", "input_audio")
_LAST_EVENTS = ("transcript.text.done", "speech.audio.done", "image_generation.completed", "image_edit.completed")


@dataclass(frozen=True)
class Upload:
    member: str
    media_type: str
    data: bytes


def read_form(parts: list[Any], operation: str) -> tuple[bytes, list[Upload]]:
    """Return the fields of httpx's multipart body as JSON, and its images. No file is moved from its position."""
    fields: Json = {}
    uploads: list[Upload] = []
    for part in parts:
        name = part.name.removesuffix("[]")
        if not hasattr(part, "file"):
            value = part.value.decode(errors="replace") if isinstance(part.value, bytes) else part.value
            fields[name] = value if name == part.name else [*fields.get(name, []), value]
        elif operation != "image":
            fields[name] = part.filename
        elif data := _contents(part.file, MAX_UPLOAD_BYTES - sum(len(upload.data) for upload in uploads)):
            uploads.append(Upload(name, _image_type(part), data))
    return _json.encode(fields), uploads


def _contents(file: Any, limit: int) -> bytes | None:
    """Return None if the file is too large, or if reading it would consume it."""
    if isinstance(file, bytes):
        data = file
    elif hasattr(file, "seekable") and file.seekable():
        position = file.tell()
        file.seek(0)  # as httpx does
        data = file.read(limit + 1)
        file.seek(position)
    else:
        return None
    return data if len(data) <= limit else None


def _image_type(part: Any) -> str:
    stated = str(part.headers.get("Content-Type"))
    return stated if stated.startswith("image/") else "image/png"


def request(body: Json, uploads: list[Upload]) -> Json:
    """Return the fields of a request without audio, and with its uploaded images in OpenAI's JSON form."""
    fields = {name: value for name, value in body.items() if name not in _AUDIO_MEMBERS and value is not None}
    for upload in uploads:
        image = {"image_url": f"data:{upload.media_type};base64,{base64.b64encode(upload.data).decode()}"}
        if upload.member == "mask":
            fields["mask"] = image
        else:
            fields.setdefault("images", []).append(image)
    return fields


def assemble(events: list[Json]) -> tuple[Any, bool, str]:
    """Return the output of a stream, whether it is complete, and its error."""
    error = next((event["error"] for event in events if event.get("error")), "")
    error = str(error.get("message") or error) if isinstance(error, dict) else str(error)
    last = [event for event in events if event.get("type") in _LAST_EVENTS]
    if len(last) > 1:
        return last[-1] | {"data": last, "b64_json": None}, True, error
    if last:
        return last[0], True, error
    text = "".join(event["delta"] for event in events if event.get("type") == "transcript.text.delta")
    return {"text": text} if text else None, False, error


def is_gemini_speech(body: Json) -> bool:
    modalities = (body.get("generationConfig") or {}).get("responseModalities") or []
    return [str(getattr(name, "value", name)).upper() for name in modalities] == ["AUDIO"]


def drop_gemini_audio(output: Any) -> None:
    if not isinstance(output, dict):
        return
    for candidate in output.get("candidates") or []:
        content = candidate.get("content") or {}
        content["parts"] = [part for part in content.get("parts") or [] if "inlineData" not in part]
