"""Runs a task and its evaluators on the items of a dataset, in the application's process."""

import asyncio
import contextvars
import copy
import inspect
import logging
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from . import _blocks, _json, types
from ._errors import AlreadyExists, InvalidArgument, NotFound, ResourceExhausted
from ._evaluation import AwaitingCalls, BlockingCalls, score_value
from ._pages import pages
from ._queue import flush

Task = Callable[[types.DatasetItem], Any]
Evaluators = Mapping[str, Callable[[Any, types.DatasetItem], Any]]
_RUNS = "/v1/dataset-runs"
_MAX_ERROR_CHARS = 1000
_MAX_SCORE = 1e12
_MAX_REPETITIONS = 1000
_ENVIRONMENT = "experiment"
_EVALUATORS = "-evaluators"  # the server erases this trace with the item, but does not add it to the task's cost
_log = logging.getLogger("memory_graph")


class _Result:
    """The result of one item. Its trace id ties the task's model calls to it, and not those of the evaluators."""

    def __init__(self, item: types.DatasetItem, repetition: int) -> None:
        self.fields: types.Json = {"item_id": item["id"], "item_as_of": item["updated_at"], "scores": {}}
        self.fields["trace_id"] = uuid.uuid4().hex
        self._traces: list[str] = [self.fields["trace_id"]]
        if repetition:
            self.fields["repetition"] = repetition

    def fail(self, step: str, error: Exception) -> None:
        _log.warning("experiment item %s: %s failed: %r", self.fields["item_id"], step, error)
        message = f"{step}: {type(error).__name__}: {error}"[:_MAX_ERROR_CHARS]
        self.fields.setdefault("error", message.encode(errors="replace").decode())

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        began = time.monotonic()
        try:
            yield
        except Exception as error:
            self.fail(name, error)
        self.fields.setdefault("latency_ms", (time.monotonic() - began) * 1000)  # the task is the first step

    @contextmanager
    def block(self, suffix: str = "") -> Iterator[None]:
        outer = _blocks.current()
        environment = outer.fields.get("environment", _ENVIRONMENT) if outer else _ENVIRONMENT
        with _blocks._Session(lambda: {"trace_id": self.fields["trace_id"] + suffix, "environment": environment}):
            if block := _blocks.current():
                block.task_traces = self._traces
            yield

    def set_output(self, output: Any) -> None:
        try:
            _json.encode(output)
        except TypeError, ValueError:
            output = repr(output)
        self.fields["output"] = output

    def set_score(self, name: str, value: Any) -> None:
        value = score_value(value)
        if isinstance(value, str) or isinstance(value, int | float) and abs(value) <= _MAX_SCORE:
            self.fields["scores"][name] = value
        elif value is not None:
            raise TypeError(f"a score is a finite number, a boolean or a label, not {value!r}")

    def attempts(self) -> Iterator[Any]:
        """Yield a context for each attempt to store the result. After a refusal, the next one leaves out more."""
        stored = False

        @contextmanager
        def attempt(part: str | None) -> Iterator[None]:
            nonlocal stored
            try:
                yield
                stored = True
            except (InvalidArgument, ResourceExhausted) as error:
                if part is None:
                    raise
                self.fail("storing the result", error)
                self.fields.pop(part, None)

        return (attempt(part) for part in ("output", "scores", None) if not stored)


def _blocking(value: Any) -> Any:
    return asyncio.run(value) if inspect.iscoroutine(value) else value


async def _awaited(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


def _flush() -> None:
    if not flush():
        _log.warning("the summary of the experiment lacks the cost of calls that are still queued")


@dataclass
class Experiment:
    dataset: str
    name: str
    task: Task
    evaluators: Evaluators
    concurrency: int
    fields: types.Json
    repetitions: int = 1

    def __post_init__(self) -> None:
        if self.concurrency < 1:
            raise ValueError("concurrency must be at least 1")
        if not isinstance(self.repetitions, int) or not 1 <= self.repetitions <= _MAX_REPETITIONS:
            raise ValueError(f"repetitions must be a whole number from 1 to {_MAX_REPETITIONS}")

    def _executions(self, items: list[types.DatasetItem]) -> Iterator[tuple[types.DatasetItem, int]]:
        """Yield each item with each repetition. A single execution has no number."""
        numbers = range(1, self.repetitions + 1) if self.repetitions > 1 else [0]
        return ((item, number) for number in numbers for item in items)

    def _put(self, *results: _Result) -> types.Json:
        run = {"dataset": self.dataset, "name": self.name, **({} if results else self.fields)}
        return {"run": run, "items": [result.fields for result in results]}

    @contextmanager
    def _expecting_no_run(self) -> Iterator[None]:
        try:
            yield
        except NotFound:
            return
        raise AlreadyExists(f"the dataset {self.dataset!r} has a run {self.name!r}: choose another name")

    def run(self, client: BlockingCalls) -> types.RunPage:
        items = [item for page in pages(client.list_dataset_items, self.dataset) for item in page["items"]]
        with self._expecting_no_run():
            client.get_run(self.dataset, self.name, brief=True, limit=1)
        client.request("POST", _RUNS, self._put())
        context = contextvars.copy_context()
        with ThreadPoolExecutor(self.concurrency) as pool:
            list(pool.map(lambda each: context.copy().run(self._run_item, client, *each), self._executions(items)))
        _flush()
        return client.get_run(self.dataset, self.name)

    def _run_item(self, client: BlockingCalls, original: types.DatasetItem, repetition: int) -> None:
        item = copy.deepcopy(original)  # a task may change its item
        result = _Result(item, repetition)
        with result.step("task"), result.block():
            result.set_output(output := _blocking(self.task(item)))
        for name, evaluate in self.evaluators.items() if "output" in result.fields else ():
            with result.step(f"evaluator {name}"), result.block(_EVALUATORS):
                result.set_score(name, _blocking(evaluate(output, item)))
        for attempt in result.attempts():
            with attempt:
                client.request("POST", _RUNS, self._put(result))

    async def arun(self, client: AwaitingCalls) -> types.RunPage:
        items = [item async for page in pages(client.list_dataset_items, self.dataset) for item in page["items"]]
        with self._expecting_no_run():
            await client.get_run(self.dataset, self.name, brief=True, limit=1)
        await client.request("POST", _RUNS, self._put())
        remaining = self._executions(items)
        workers = [asyncio.create_task(self._arun_items(client, remaining)) for _ in range(self.concurrency)]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
        await asyncio.to_thread(_flush)
        return await client.get_run(self.dataset, self.name)

    async def _arun_items(self, client: AwaitingCalls, executions: Iterator[tuple[types.DatasetItem, int]]) -> None:
        for original, repetition in executions:
            item = copy.deepcopy(original)
            result = _Result(item, repetition)
            with result.step("task"), result.block():
                result.set_output(output := await _awaited(self.task(item)))
            for name, evaluate in self.evaluators.items() if "output" in result.fields else ():
                with result.step(f"evaluator {name}"), result.block(_EVALUATORS):
                    result.set_score(name, await _awaited(evaluate(output, item)))
            for attempt in result.attempts():
                with attempt:
                    await client.request("POST", _RUNS, self._put(result))
