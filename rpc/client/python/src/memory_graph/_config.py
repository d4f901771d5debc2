"""The settings of a client, from its arguments and from the variables that the memory-graph commands read."""

import codecs
import ipaddress
import os
import ssl
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

DEFAULT_ADDRESS = "127.0.0.1:50051"


def _variable(name: str) -> str | None:
    return os.environ.get("MEMORY_GRAPH_" + name) or None


def tls_from_environment() -> ssl.SSLContext | None:
    switch = (_variable("TLS") or "").lower()
    ca, cert = _variable("TLS_CA"), _variable("TLS_CERT")
    if switch in ("0", "f", "false") or not (switch or ca or cert):
        return None
    context = ssl.create_default_context(cafile=ca)
    if cert:
        context.load_cert_chain(cert, _variable("TLS_KEY"))
    return context


def headers(api_key: str | None, tenant: str | None) -> dict[str, str]:
    key, key_file = api_key or _variable("API_KEY"), _variable("API_KEY_FILE")
    if not key and key_file:
        key = _read_key(key_file)
    result = {"User-Agent": "llm-memory-graph-python", "Content-Type": "application/json"}
    if key:
        result["Authorization"] = "Bearer " + key.strip()
    if tenant := tenant or _variable("TENANT"):
        result["memory-graph-tenant"] = tenant
    for name, value in result.items():
        if not (value.isascii() and value.isprintable()):
            raise ValueError(f"the value for the header {name} must be printable ASCII")
    return result


def _read_key(path: str) -> str:
    """Read a file as the commands do: it is UTF-8, unless a byte order mark says UTF-16."""
    raw = Path(path).read_bytes()
    is_utf_16 = raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    key = raw.decode("utf-16" if is_utf_16 else "utf-8-sig", errors="replace").strip()
    if not (key.isascii() and key.isprintable()):
        raise ValueError(f"{path} must hold one key of printable ASCII: save it as UTF-8")
    return key


def base_urls(addresses: str | Sequence[str] | None, *, tls: bool, has_key: bool) -> list[str]:
    """Turn `host:port` and URLs, in a list or separated by commas, into base URLs."""
    if addresses is None:
        addresses = _variable("ADDRESS") or DEFAULT_ADDRESS
    listed = addresses.split(",") if isinstance(addresses, str) else addresses
    urls = [_base_url(address.strip(), tls, has_key) for address in listed if address.strip()]
    if not urls:
        raise ValueError("url names no address")
    return urls


def _base_url(address: str, tls: bool, has_key: bool) -> str:
    bare = "://" not in address
    url = (("https://" if tls else "http://") if bare else "") + address
    parts = urlsplit(url)
    if parts.username is not None:
        raise ValueError("an address must not hold credentials: pass api_key")
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0 or parts.query or parts.fragment:
        raise ValueError(f"address {address!r} must be host:port, or an http or https URL")
    if bare and has_key and not tls and not _is_loopback(parts.hostname):
        raise ValueError(
            f"the API key would go to {address} unencrypted: write https://{address}, or {url} to allow it"
        )
    return url.rstrip("/")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
