"""A recorder sends its backlog in batches."""

import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from memory_graph import Client, MemoryGraphError, Recorder, ResourceExhausted, Unavailable, _queue, _recorder
from memory_graph._queue import Entry
from memory_graph._trail import Trail


class Spy(Client):
    """Keeps the calls of each request. `on_batch` may change or fail a batch."""

    def __init__(self, url: str, on_batch: Callable[[Any], Any] = lambda request: request) -> None:
        super().__init__(url, timeout=120)
        self.sent: list[list[dict]] = []
        self.on_batch = on_batch

    def _send(self, request: Any, reply: Any) -> Any:
        self.sent.append(request.body.get("calls", [request.body]))
        return super()._send(request if request.path == "/v1/calls" else self.on_batch(request), reply)

    def sizes(self) -> list[int]:
        return [len(calls) for calls in self.sent]


def turns(key: str, count: int) -> list[dict]:
    history = [{"role": ("user", "assistant")[n % 2], "content": str(n)} for n in range(2 * count)]
    bodies = [{"input": {"messages": history[: 2 * n + 1]}, "output": history[2 * n + 1]} for n in range(count)]
    return [body | {"session_key": key, "call_id": f"{key}-{n}"} for n, body in enumerate(bodies)]


def send(client: Client, calls: list[dict], size: int = 1) -> Recorder:
    recorder = Recorder(client)
    for call in calls:
        recorder._submit(Entry("test", size, call.copy))
    recorder._start()
    assert recorder.flush(120)
    return recorder


def stored(graph: Client, key: str) -> list[int]:
    calls = graph.request("GET", "/v1/calls", session_key=key, limit=200)["calls"]
    return [int(call["call_id"].split("-")[1]) for call in reversed(calls)]


@pytest.mark.parametrize(("size", "sizes"), [(1, [100, 3]), (2 << 20, [2, 2, 1]), (5 << 20, [1, 1])])
def test_one_session_goes_in_bounded_batches(url: str, graph: Client, key: str, size: int, sizes: list[int]) -> None:
    spy = Spy(url)
    assert send(spy, turns(key, sum(sizes)), size).recorded == sum(sizes)
    assert spy.sizes() == sizes and all("continuation" in call for call in spy.sent[1])
    assert stored(graph, key) == list(range(sum(sizes)))


def test_a_bad_call_is_corrected_or_dropped_in_its_place(url: str, graph: Client, key: str) -> None:
    calls = [call | {"input": call["call_id"]} for call in turns(key, 9)]
    calls[1]["agent"] = calls[4]["model"] = "x" * 300
    calls[7]["parameters"] = object()
    recorder = send(Spy(url), calls)
    assert (recorder.recorded, recorder.dropped, stored(graph, key)) == (7, 2, [0, 1, 2, 3, 5, 6, 8])


@pytest.mark.parametrize("retry_after", [None, 3.0])
def test_a_refused_batch_shrinks(url: str, key: str, retry_after: float, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse_large(request: Any) -> Any:
        error = ResourceExhausted("overloaded") if retry_after else MemoryGraphError("HTTP 413")
        error.retry_after = retry_after
        if len(request.body["calls"]) > 4:
            raise error
        return request

    spy, pauses = Spy(url, refuse_large), []
    monkeypatch.setattr(_recorder, "time", SimpleNamespace(monotonic=time.monotonic, sleep=pauses.append))
    assert send(spy, turns(key, 8)).recorded == 8
    assert spy.sizes() == [8, 1, 4, 3] and pauses == ([retry_after] if retry_after else [])


class Outage(Client):
    """It has the recorder's clock, on which a pause takes a minute. `fails` says which calls find no server."""

    def __init__(self, url: str, monkeypatch: pytest.MonkeyPatch, fails: Callable[[float, dict], bool]) -> None:
        super().__init__(url, timeout=120)
        self.hours, self.fails = 0.0, fails
        clock = SimpleNamespace(
            monotonic=lambda: self.hours * 3600, time=lambda: time.time() + self.hours * 3600, sleep=self.sleep
        )
        monkeypatch.setattr(_recorder, "time", clock)
        monkeypatch.setattr(_queue, "time", clock)

    def sleep(self, _: float) -> None:
        self.hours += 1 / 60

    def _send(self, request: Any, reply: Any) -> Any:
        calls = request.body.get("calls", [request.body])
        if any(self.fails(self.hours, call) for call in calls if len(call.get("model", "")) < 300):
            raise Unavailable("no leader")
        return super()._send(request, reply)


def test_an_outage_drops_no_valid_call(url: str, graph: Client, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = [call | {"input": call["call_id"]} for call in turns(key, 4)]
    calls[1]["model"] = "x" * 300  # it is refused even during the outage
    recorder = send(Outage(url, monkeypatch, lambda hours, _: hours < 23), calls)
    assert (recorder.recorded, recorder.dropped, sorted(stored(graph, key))) == (3, 1, [0, 2, 3])


def test_a_call_that_fails_alone_is_dropped(url: str, graph: Client, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    client = Outage(url, monkeypatch, lambda _, call: call["call_id"] in (f"{key}-0", f"{key}-1"))
    recorder = Recorder(client)
    for call, size in zip(turns(key, 4), [9, 9, 1, 1], strict=True):
        recorder._submit(Entry("test", size, call.copy))
    recorder._start()
    assert recorder.flush(120) and client.hours < 0.5
    assert (recorder.recorded, recorder.dropped, stored(graph, key)) == (2, 2, [2, 3])


def test_no_call_is_sent_after_a_day(url: str, graph: Client, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    recorder = Recorder(Outage(url, monkeypatch, lambda hours, _: hours < 24))
    for call, delay in zip(turns(key, 4), [0, 0, 0, 3600], strict=True):
        recorder._submit(Entry("test", 1, call.copy, queued_at=time.time() + delay))
    recorder._start()
    assert recorder.flush(120)
    assert (recorder.recorded, recorder.dropped, stored(graph, key)) == (1, 3, [3])


def test_a_tool_run_waits_for_the_reply_to_its_call(url: str, key: str) -> None:
    spy, trail = Spy(url), Trail()
    recorder = Recorder(spy)
    tool = {"type": "tool_use", "id": "reused", "name": "find", "input": {}}
    with recorder._changed:
        for n in range(4):
            output = {"id": f"{key}-{n}", "type": "message", "role": "assistant", "content": [tool]}
            call = {"session_key": key, "input": str(n), "output": output}
            recorder._submit(trail.follow(Entry("test", 1, call.copy), recorder))
            if n % 2:
                trail.tool_ran("reused", None, "timeout", failed=True)
    assert recorder.flush(120) and spy.sizes() == [2, 3, 1]
    assert [calls[0]["call_id"] for calls in spy.sent[1:]] == [f"{key}-1", f"{key}-3"]


def test_a_client_that_overrides_record_call_sees_every_call(url: str, graph: Client, key: str) -> None:
    class Masking(Client):
        def record_call(self, **fields: Any) -> Any:
            return super().record_call(**fields | {"output": "masked"})

    send(Masking(url, timeout=120), turns(key, 2))
    assert [graph.get_context(f"{key}-{n}")["output"]["content"] for n in range(2)] == ["masked"] * 2
