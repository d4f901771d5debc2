"""Keeps the credentials of a request out of its recorded error, as the Go transport does."""

import re
from collections.abc import Iterable
from typing import Any
from urllib.parse import quote

_NAME = re.compile(r"auth|(key|token|secret)$", re.IGNORECASE)
_MIN_CHARS = 8  # excludes placeholders such as "none", which are also ordinary words


def among(parameters: Iterable[tuple[str, object]]) -> list[str]:
    """Return the credentials among headers or query parameters, without a scheme such as `Bearer`."""
    values = (str(value).strip().rpartition(" ")[2] for name, value in parameters if _NAME.search(name))
    return [value for value in values if len(value) >= _MIN_CHARS]


def redact(text: str, credentials: Iterable[str]) -> str:
    """Replace the credentials that a text quotes, also as part of a URL."""
    for credential in sorted(credentials, key=len, reverse=True):
        for form in (credential, quote(credential, safe="", errors="replace")):
            text = text.replace(form, "[credential]")
    return text


def redact_errors(value: Any, credentials: list[str], is_error: bool = False) -> Any:
    """Redact the `error` and `errors` members of a reply, because the server reads a call's error from them."""
    if isinstance(value, dict):
        return {k: redact_errors(v, credentials, is_error or k in ("error", "errors")) for k, v in value.items()}
    if isinstance(value, list):
        return [redact_errors(item, credentials, is_error) for item in value]
    return redact(value, credentials) if is_error and isinstance(value, str) else value
