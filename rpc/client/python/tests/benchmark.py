"""Measures what memory_graph.wrap adds to an OpenAI chat call. The model is in this process, and answers at once."""

import argparse
import json
import statistics
import time
from collections.abc import Callable
from typing import Any

import httpx2
import openai
import servers

import memory_graph


def answer(request: httpx2.Request) -> httpx2.Response:
    whole, first, rest = servers.chat(f"q-{time.time_ns()}")
    if b'"stream":true' not in request.content:
        return httpx2.Response(200, json=whole)
    events = [f"data: {json.dumps(event)}\n\n".encode() for event in first * 100 + rest[:-1]]
    return httpx2.Response(200, content=iter(events), headers={"Content-Type": "text/event-stream"})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--calls", type=int, default=300)
    parser.add_argument("--messages", type=int, default=20, help="of 1 kB each, in every call")
    args = parser.parse_args()
    history: Any = [{"role": ("user", "assistant")[n % 2], "content": f"{n:9} " * 100} for n in range(args.messages)]

    def measure(client: openai.OpenAI, stream: bool) -> list[float]:
        time.sleep(0.005)  # so that the scheduler treats both clients alike
        clocks: list[Callable[[], float]] = [time.perf_counter, time.thread_time]
        began, process = [clock() for clock in clocks], time.process_time()
        list(client.chat.completions.create(model="m", messages=history, stream=stream))
        spent = [clock() - start for clock, start in zip(clocks, began, strict=True)]
        memory_graph.flush(None)  # a real model takes long enough for the queue to drain
        return [*spent, time.process_time() - process]

    with servers.memory_graph(*servers.DEV) as url, httpx2.Client(transport=httpx2.MockTransport(answer)) as http:
        plain, wrapped = (openai.OpenAI(api_key="none", base_url="http://127.0.0.1:1", http_client=http) for _ in "ab")
        recorder = memory_graph.Recorder(memory_graph.Client(url))
        memory_graph.wrap(wrapped, recorder, session_key="benchmark")
        print("median ms added: latency, CPU of the caller, CPU of all threads")
        for name, stream in (("one reply", False), ("stream of 105 chunks", True)):
            pairs = [(measure(plain, stream), measure(wrapped, stream)) for _ in range(args.calls)]
            added = [statistics.median(after[n] - before[n] for before, after in pairs) for n in range(3)]
            print(f"{name:22}", *(f"{seconds * 1000:7.3f}" for seconds in added))
        assert recorder.recorded == 2 * args.calls


if __name__ == "__main__":
    main()
