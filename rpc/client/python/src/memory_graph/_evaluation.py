"""The unary calls for prompts, scores and datasets."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from . import types
from ._calls import Awaiting, Blocking, Calls, _list, _post, returns
from ._json import encode, segment
from ._prompts import Cache, Content
from ._retry import Request


class EvaluationCalls:
    """Further keyword arguments are fields of the call's request, as in Calls."""

    _prompts: Cache

    def _changing_prompt(self, request: Request) -> Request:
        return replace(request, on_reply=self._prompts.invalidate)

    @returns(types.PromptVersion)
    def create_prompt(
        self, /, name: str, content: Content, *, labels: str | Sequence[str] = (), config: Any = None, **fields: Any
    ) -> Request:
        """Add the next version of a prompt, as a text or a list of messages, and move `labels` to it."""
        fields |= {"text": content} if isinstance(content, str) else {"type": "chat", "text": encode(content).decode()}
        if config is not None:
            fields["config_json"] = encode(config).decode()
        return self._changing_prompt(_post("/v1/prompts", name=name, labels=_list(labels), **fields))

    @returns(types.PromptVersion)
    def label_prompt(self, /, name: str, version: int, labels: str | Sequence[str] = (), **fields: Any) -> Request:
        """Move labels to a version. `fields` are `remove_labels` and `expected_version`."""
        request = _post("/v1/prompt/labels", name=name, version=version, labels=_list(labels), **fields)
        return self._changing_prompt(request)

    @returns(types.Json)
    def delete_prompt(self, name: str, *, version: int | None = None, idempotency_key: str | None = None) -> Request:
        """Delete one version of a prompt, or all."""
        request = Request("DELETE", "/v1/prompt", None, {"name": name, "version": version}, idempotency_key)
        return self._changing_prompt(request)

    @returns(types.Score)
    def score(self, /, name: str, value: types.ScoreValue, **fields: Any) -> Request:
        """Store a score, or replace the one with the same `id`.

        Give one of `call_id`, `response_id`, `session_key`, `session_id`, `trace_id` and `run_id`. It may arrive later.
        """
        return _post("/v1/scores", name=name, value=score_value(value), **fields)

    @returns(types.ScorePage)
    def list_scores(self, /, *, session_key: str | None = None, user: str | None = None, **fields: Any) -> Request:
        """Return a page of the scores with a `name`, a target, a `source`, or a time `after` or `before`."""
        return Request("GET", "/v1/scores", params={"session_key": session_key, "user": user, **fields})

    @returns(types.Json)
    def delete_score(self, id: str, *, idempotency_key: str | None = None) -> Request:
        """Delete a score."""
        return Request("DELETE", f"/v1/scores/{segment('id', id)}", idempotency_key=idempotency_key)

    @returns(types.Json)
    def put_dataset(self, /, name: str, **fields: Any) -> Request:
        """Create a dataset, or update its `description` and `metadata`."""
        return _post("/v1/datasets", name=name, **fields)

    @returns(types.DatasetItem)
    def put_dataset_item(
        self, /, dataset: str, input: Any = None, expected_output: Any = None, *, metadata: Any = None, **fields: Any
    ) -> Request:
        """Add an item, or update the one with the same `id`. `source_response_id` copies a recorded call."""
        values = {"input": input, "expected_output": expected_output, "metadata": metadata}
        values["variables"] = fields.pop("variables", None)
        texts = {name: encode(value).decode() for name, value in values.items() if value is not None}
        return _post("/v1/dataset-items", dataset=dataset, json=texts, **fields)

    @returns(types.Json)
    def add_dataset_items(self, /, dataset: str, **fields: Any) -> Request:
        """Copy calls into a dataset: those with `ids`, or all that match the filter `calls` or `traces`."""
        return _post(f"/v1/datasets/{segment('dataset', dataset)}/items", **fields)

    @returns(types.DatasetItemPage)
    def list_dataset_items(self, /, dataset: str, **fields: Any) -> Request:
        """Return a page of the items of a dataset, oldest first."""
        if not dataset:  # the server would list all datasets
            raise ValueError("dataset must not be empty")
        return Request("GET", "/v1/dataset-items", params={"dataset": dataset, "as_json": True, **fields})

    @returns(types.RunPage)
    def get_run(self, /, dataset: str, run: str, **fields: Any) -> Request:
        """Return the run of an experiment with its summary, and a page of its results."""
        return Request("GET", f"/v1/dataset-runs/{segment('run', run)}", params={"dataset": dataset, **fields})

    @returns(types.Json)
    def compare_runs(self, /, dataset: str, baseline: str, candidate: str, **fields: Any) -> Request:
        """Return the `verdict` on two runs, and a page of their results as `pairs`, the worse first."""
        path = f"/v1/dataset-runs/{segment('baseline', baseline)}/compare/{segment('candidate', candidate)}"
        return Request("GET", path, params={"dataset": dataset, "worse_first": True, **fields})


class BlockingCalls(Calls, EvaluationCalls, Blocking):
    """The unary calls of Client."""


class AwaitingCalls(Calls, EvaluationCalls, Awaiting):
    """The unary calls of AsyncClient."""


def score_value(value: Any) -> Any:
    """Convert the scalars of NumPy, which evaluators often return."""
    return value.item() if hasattr(value, "item") else value
