"""Encodes OpenInference spans as OTLP protobuf, without a library."""

import hashlib
import json
import struct
from typing import Any


def text(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def digest(size: int, *parts: object) -> bytes:
    return hashlib.blake2b(repr(parts).encode(), digest_size=size).digest()


def varint(n: int) -> bytes:
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def field(number: int, data: bytes) -> bytes:
    return varint(number << 3 | 2) + varint(len(data)) + data


def attribute(key: str, value: str | bytes | int, number: int = 9) -> bytes:
    if isinstance(value, int):
        any_value = b"\x18" + varint(value)
    else:
        any_value = field(1, value.encode() if isinstance(value, str) else value)
    return field(number, field(1, key.encode()) + field(2, any_value))


def span(
    trace: bytes, own: bytes, parent: bytes | None, name: str, start: int, end: int, attributes: list[bytes]
) -> bytes:
    ids = field(1, trace) + field(2, own) + (field(4, parent) if parent else b"")
    times = b"\x39" + struct.pack("<Q", start) + b"\x41" + struct.pack("<Q", end)
    return field(2, b"".join([ids, field(5, name.encode()), times, *attributes]))


def export_request(spans: list[bytes]) -> bytes:
    resource = field(1, attribute("service.name", "replay", number=1))
    return field(1, resource + field(2, b"".join(spans)))


def flattened(prefix: str, message: dict[str, Any]) -> bytes:
    """Return the attributes of a message in OpenAI's chat form."""
    values = {key: message[key] for key in ("role", "content", "tool_call_id") if message.get(key)}
    for i, call in enumerate(message.get("tool_calls", ())):
        values[f"tool_calls.{i}.tool_call.id"] = call["id"]
        values |= {f"tool_calls.{i}.tool_call.function.{key}": value for key, value in call["function"].items()}
    return b"".join(attribute(f"{prefix}.message.{key}", value) for key, value in values.items())
