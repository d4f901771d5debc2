"""In each example: a session for each conversation, the provenance of its answer, and a whole erasure."""

import os
import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
import servers
from test_runs import relations

import memory_graph


@pytest.mark.parametrize("example", ["langgraph_support.py", "agents_support.py"])
def test_an_example_is_one_picture(example, monkeypatch, capsys):
    path = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "rpc/client/python/examples", example)
    assert len(path.read_text().splitlines()) < 80
    with servers.memory_graph(*servers.DEV) as url, memory_graph.Client(url, timeout=120) as graph:
        monkeypatch.setenv("MEMORY_GRAPH_ADDRESS", url)
        monkeypatch.delenv("EXAMPLE_MODEL", raising=False)
        monkeypatch.syspath_prepend(path.parent)
        monkeypatch.setattr(sys, "dont_write_bytecode", True)
        runpy.run_path(str(path), run_name="__main__")
        printed = capsys.readouterr().out
        assert memory_graph.flush(120) and "You get store credit." in printed
        later, earlier = graph.list_sessions()["sessions"]
        assert [(session["usage"]["calls"], session["agents"]) for session in (earlier, later)] == [
            (2, ["support"]),
            (3, ["support"]),
        ]

        why, erase = (line.split()[1:] for line in printed.splitlines()[-2:])
        binary = os.environ["MEMORY_GRAPH_BINARY"]
        tree = subprocess.check_output([binary, *why, "--address", url], text=True)
        for text in ("a kettle", "policies/refunds.md", "Prefers store credit", "Please remember that"):
            assert text in tree
        assert {"retrieved", "recalled", "derived_from"} <= relations(graph, why[1])

        subprocess.run([binary, *erase, "--address", url], check=True, stdin=subprocess.DEVNULL, capture_output=True)
        assert graph.list_sessions()["sessions"] == graph.list_memories()["memories"] == []
        export = subprocess.check_output([binary, "export", "--address", url], text=True)
        assert not re.search("store credit|kettle|refund|ticket-|ada\\b", export)
