"""Pages and selections, against a real server."""

import asyncio
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest
from test_client import typed

from memory_graph import AsyncClient, Client, InvalidArgument, MemoryGraphError, pages, types


def test_every_kind_of_list_is_paged(graph: Client, key: str) -> None:
    graph.put_dataset(key)
    for n in range(5):
        graph.record_call(f"question {n}", "answer", session_key=f"{key}-{n}", environment=key)
        graph.put_memory("text", namespace=[key, str(n)])
        graph.put_dataset_item(key, n)
        graph.score(key, n, session_key=f"{key}-{n}")
    selection = {"environment": key}
    for member, method, args, fields in [
        ("sessions", graph.list_sessions, [], selection | {"after": "1h"}),
        ("traces", graph.list_traces, [], selection),
        ("memories", graph.list_memories, [key], {}),
        ("namespaces", graph.list_namespaces, [key], {}),
        ("items", graph.list_dataset_items, [key], {}),
        ("scores", graph.list_scores, [], {"name": key}),
        ("calls", graph.request, ["GET", "/v1/calls"], {"params": selection}),
        ("calls", graph.request, ["POST", "/v1/calls:query", selection], {}),
    ]:
        whole = method(*args, **fields)[member]
        assert len(whole) == 5, member
        assert [page[member] for page in pages(method, *args, **fields, limit=2)] == [whole[:2], whole[2:4], whole[4:]]
        if member in ("memories", "namespaces", "items"):
            assert [page[member] for page in pages(method, key, offset=2, limit=2)] == [whole[2:4], whole[4:]]
    assert selection == {"environment": key}


def test_pages_resume_from_a_token_in_both_clients(url: str, graph: Client, key: str) -> None:
    for text in "abc":
        graph.put_memory(text, namespace=key)
    first, *rest = pages(graph.list_memories, key, limit=1)
    fields = {"limit": 1, "page_token": first["next_page_token"]}
    assert [page["memories"][0]["text"] for page in rest] == ["b", "c"]
    assert list(pages(graph.list_memories, key, **fields)) == rest

    async def read() -> list:
        async with AsyncClient(url, timeout=120) as client:
            return [page async for page in pages(client.list_memories, key, **fields)]

    assert asyncio.run(read()) == rest


def test_pages_are_lazy_and_fail_if_the_token_repeats() -> None:
    method = Mock(side_effect=[{"items": [], "next_page_token": token} for token in "abb"])
    listing = iter(pages(method))
    for count in (1, 2):
        assert next(listing)["items"] == []
        assert method.call_count == count
    with pytest.raises(MemoryGraphError, match="position that it was sent"):
        next(listing)


def test_a_misuse_of_pages_is_named(url: str, graph: Client) -> None:
    with pytest.raises(InvalidArgument, match="page_token"):
        list(pages(graph.list_sessions, page_token="wrong"))
    with pytest.raises(TypeError, match="not its result"):
        pages(graph.list_sessions())
    with pytest.raises(TypeError, match="need `async for`"):
        list(pages(AsyncClient(url).list_sessions))
    with pytest.raises(TypeError, match="needs the pages of an AsyncClient"):
        asyncio.run(anext(aiter(pages(graph.list_sessions))))


def test_lists_select_by_user_and_by_session_key(graph: Client, key: str) -> None:
    """Two sessions share a key, and name their user differently. A third belongs to another user."""
    for name, owner in [("user_id", key), ("user", key), ("user_id", f"other-{key}")]:
        call = graph.record_call(f"An okapi, {name}?", "Yes.", session_key=owner, session_metadata={name: owner})
        graph.score("helpful", True, response_id=call["response_id"])
        graph.close_session(call["session_id"])
        graph.put_memory(f"tapir of {name} {owner}", metadata={name: owner})
    for selection in ({"user": key}, {"session_key": key}):
        assert len(graph.list_sessions(**selection)["sessions"]) == 2
        assert len(graph.list_traces(**selection)["traces"]) == 2
        assert len(graph.list_scores(**selection)["scores"]) == 2
        assert len(graph.search("okapi", matches_only=True, **selection)["hits"]) == 2
        assert graph.usage(**selection)["total"]["calls"] == 2
    with pytest.raises(ValueError, match="user is empty"):
        graph.recall("tapir", user="")
    with pytest.raises(InvalidArgument, match="is empty"):
        graph.list_traces(user="")
    assert len(graph.list_memories(user=key)["memories"]) == 2
    assert graph.recall("tapir", user=key)["text"].count("tapir of") == 2


def test_a_recorded_call_is_listed_as_a_trace(graph: Client, key: str) -> None:
    start, end = (datetime(2026, 3, 1, 9, 0, second, tzinfo=UTC) for second in (0, 2))
    usage = {"prompt_tokens": 3, "completion_tokens": 2}
    call = graph.record_call("Rain?", "No.", session_key=key, usage=usage, start_time=start, end_time=end)
    page = typed(types.TracePage, graph.list_traces(session_key=key, after=start, with_total=True))
    trace = typed(types.TraceSummary, page["traces"][0])
    assert page["total"] == 1
    assert (trace["question"], trace["answer"], trace["duration_ms"]) == ("Rain?", "No.", 2000)
    assert trace["usage"]["total_tokens"] == 5
    assert call["response_id"] in [span["response_id"] for span in graph.get_trace(trace["trace_id"])["spans"]]
    for excluding in ({"before": start}, {"after": end}, {"failed": True}):
        assert graph.list_traces(session_key=key, **excluding)["traces"] == []
