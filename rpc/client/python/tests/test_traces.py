"""Documents, labels and traces, against a real server."""

import openai
import pytest

import memory_graph
from memory_graph import Client


def test_a_call_has_documents_and_labels(graph: Client, key: str) -> None:
    documents = [{"id": 7, "source": "a.pdf", "text": "five days", "score": 0.5}, "unused"]
    graph.record_call("In five days?", "zebra", call_id=key, documents=documents, environment=key, tags="pilot")
    first, second = graph.get_context(key)["documents"]
    assert (first["id"], first["score"], first["in_context"], second["in_context"]) == ("7", 0.5, True, False)
    assert len(graph.search("zebra", environment=key, tags=["pilot"])["hits"]) == 1
    with pytest.raises(ValueError, match="page_content"):
        graph.record_call("q", documents=[{"page_content": "x"}])


def test_blocks_add_documents_and_tags(model: str, graph: Client, key: str) -> None:
    sdk = openai.OpenAI(api_key="none", base_url=model, max_retries=0)
    client = memory_graph.wrap(sdk, graph, environment="staging", release="1", tags=["a"])
    with memory_graph.session(key, tags="b", release="2"), memory_graph.session(documents=[f"q-{key}"]):
        client.chat.completions.create(model="m", messages=[{"role": "user", "content": f"q-{key}"}])
    assert memory_graph.flush(120)
    context = graph.get_context(f"q-{key}")
    assert [(d["text"], d["in_context"]) for d in context["documents"]] == [(f"q-{key}", True)]
    labels = graph.get_node(context["response_id"])["recording"]["call"]["labels"]
    assert labels == {"environment": "staging", "release": "2", "tags": ["a", "b"]}


def test_a_trace_is_read(graph: Client, key: str) -> None:
    attributes = {"openinference.span.kind": "CHAIN", "input.value": "a question"}
    span = {"traceId": key, "spanId": key[:16], "name": "answer"}
    span["attributes"] = [{"key": name, "value": {"stringValue": value}} for name, value in attributes.items()]
    graph.request("POST", "/v1/traces", {"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})
    assert [(s["name"], s["input"]) for s in graph.get_trace(key)["spans"]] == [("answer", "a question")]
    assert graph.get_trace(key, span_id=key[:16], without_content=True)["spans"][0]["input"] == ""
    with pytest.raises(memory_graph.NotFound):
        graph.get_trace("none")
