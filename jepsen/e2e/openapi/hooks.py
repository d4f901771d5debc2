"""Lets schemathesis validate streamed replies; check.py names this file in SCHEMATHESIS_HOOKS."""

import json

import schemathesis


@schemathesis.deserializer("application/x-ndjson")
def last_line(_: schemathesis.DeserializationContext, response: schemathesis.Response) -> object:
    """Parses every line and returns the last, because the schema describes a single line."""
    lines = [json.loads(line) for line in response.content.splitlines()]
    return lines[-1] if lines else {}
