"""Conversion between Python values and the JSON of the HTTP API."""

import base64
import functools
import json
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, get_args, get_origin, get_type_hints, is_typeddict
from urllib.parse import quote

from .types import DatasetItem

_SURROGATE_ESCAPE = re.compile(rb"\\u[dD][89a-fA-F]")


def encode(value: Any) -> bytes:
    """Encode a request body. It may hold datetimes, bytes, and the pydantic objects of the providers' SDKs."""
    text = json.dumps(value, default=_plain, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    return text.encode(errors="backslashreplace")  # an unpaired surrogate becomes its JSON escape


def load(data: bytes) -> Any:
    """Parse JSON, replacing what the server would refuse: invalid UTF-8, unpaired surrogates and NaN."""
    value = json.loads(data.decode(errors="replace"), parse_constant=str)
    if _SURROGATE_ESCAPE.search(data):
        value = json.loads(json.dumps(value, ensure_ascii=False).encode(errors="replace"))
    return value


def _plain(value: Any) -> Any:
    if isinstance(value, datetime):
        return value.astimezone(UTC).isoformat()
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Mapping):
        return dict(value)
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True, exclude_none=True)
    raise TypeError(f"a value of type {type(value).__name__} cannot be sent as JSON")


def query(params: Mapping[str, Any]) -> str:
    """Encode a query string: lists repeat their name, maps are `name[key]`, and None is left out."""
    pairs: list[tuple[str, Any]] = []
    for name, value in params.items():
        if isinstance(value, Mapping):
            pairs += [(f"{name}[{key}]", item) for key, item in value.items()]
        elif isinstance(value, list | tuple):
            pairs += [(name, item) for item in value]
        elif value is not None:
            pairs.append((name, value))
    return "&".join(f"{quote(name, safe='')}={quote(_text(value), safe='')}" for name, value in pairs)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else encode(value).decode().strip('"')


def segment(name: str, value: str) -> str:
    """Encode an id as one path segment."""
    if not value:
        raise ValueError(f"{name} must not be empty")
    return quote(value, safe="").replace(".", "%2E")  # `..` would otherwise name another route


_fields = functools.cache(get_type_hints)


def decode(kind: Any, value: Any) -> Any:
    """Convert, in place, the members that `kind` declares as int: JSON carries 64-bit integers as strings."""
    if value is None:
        return None
    if kind is int:
        return int(value)
    if kind is DatasetItem:  # its values travel as text, which keeps the order of keys and large numbers
        value |= {name: json.loads(text or "null") for name, text in (value.pop("json", None) or {}).items()}
    if is_typeddict(kind):
        for name, field in _fields(kind).items():
            if name in value:
                value[name] = decode(field, value[name])
    elif get_origin(kind) is list:
        value[:] = [decode(get_args(kind)[0], item) for item in value]
    elif get_origin(kind) is dict and get_args(kind)[1] not in (str, Any):
        value |= {name: decode(get_args(kind)[1], item) for name, item in value.items()}
    return value
