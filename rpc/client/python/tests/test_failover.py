"""Reads leave a node that builds an index, and wait there only if no other node answers."""

import httpx2
import pytest

from memory_graph import Client

BUILDING = {"status": "UNAVAILABLE", "reason": "INDEX_BUILDING", "message": "try another node"}


@pytest.mark.parametrize(
    ("hosts", "want"),
    [
        ("building", "building"),
        ("building ready", "building+ ready"),
        ("building down down", "building+ down+ down building"),
        ("building building building", "building+ building+ building"),
    ],
)
def test_a_read_signals_while_it_has_an_untried_node(hosts: str, want: str) -> None:
    attempts = []

    def node(request: httpx2.Request) -> httpx2.Response:
        state = request.url.host.removesuffix(".invalid")
        signaled = request.headers.get("memory-graph-failover") == "true"
        attempts.append(state + "+" * signaled)
        if state == "down":
            raise httpx2.ConnectError("refused")
        if state == "building" and signaled:
            return httpx2.Response(503, json=BUILDING)
        return httpx2.Response(200, json={})

    with Client([f"http://{host}.invalid:{port}" for port, host in enumerate(hosts.split(), 1)]) as graph:
        graph._settings["transport"] = httpx2.MockTransport(node)
        graph._nodes.current = 0
        graph.recall("peanuts", namespace=["ada"])
        assert attempts == want.split()
        graph.record_call("Hello")
        assert attempts[len(want.split()) :] == want.split()[-1:]
