"""The Python SDK from version 3 on, which sends OTLP."""

import json
import unittest
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import quote

from all_versions import MAJOR, QUESTION, AllVersions, check_session, equal, image_message, native, unique
from langfuse import Evaluation, propagate_attributes


class Python3(AllVersions, unittest.TestCase):
    def generation_of(self, trace_id: str) -> tuple[Any, Any]:
        """Return the input and the output of a trace's generation."""
        self.client.flush()
        (got,) = self.client.api.observations.get_many(trace_id=trace_id, type="GENERATION").data
        return got.input if MAJOR == 3 else json.loads(got.input), got.output

    def test_tracing(self) -> None:
        key, start = unique("session"), self.client.start_as_current_observation
        with start(name="answer", input={"q": 1}) as root, propagate_attributes(session_id=key, user_id="ada"):
            with start(name="chat", as_type="generation", model="gpt-4o", input=QUESTION) as generation:
                generation.update(output="Paris", usage_details={"input": 11, "output": 2})
        equal(self.generation_of(root.trace_id), (QUESTION, "Paris"))
        check_session(key, turns=1, tokens=13)
        if MAJOR < 5:
            got = self.client.api.trace.get(root.trace_id)
            equal((got.name, got.input, got.session_id, len(got.observations)), ("answer", {"q": 1}, key, 2))

    def test_scores(self) -> None:
        name, api = unique("vote"), self.client.api
        with self.client.start_as_current_observation(name="rated") as span:
            span.score(name=name, value="polite")
            span.score_trace(name=name, value=0.5)
        self.client.create_score(name=name, value=1, data_type="BOOLEAN", session_id=unique("session"))
        self.client.flush()
        scores = (api.score_v_2.get if MAJOR == 3 else api.scores.get_many)(name=name).data
        got = {s.data_type: getattr(s, "string_value", None) or s.value for s in scores}
        equal(got, {"CATEGORICAL": "polite", "NUMERIC": 0.5, "BOOLEAN": "True" if MAJOR < 5 else True})

    def test_score_configs(self) -> None:
        name, configs = unique("tone"), self.client.api.score_configs
        categories = [{"label": "rude", "value": 0}, {"label": "polite", "value": 2}]
        if MAJOR == 3:
            config = configs.create(request={"name": name, "dataType": "CATEGORICAL", "categories": categories})
            configs.update(config.id, request={"description": "Manners"})
        else:
            config = configs.create(name=name, data_type="CATEGORICAL", categories=categories)
            configs.update(config.id, description="Manners")
        got = configs.get_by_id(config.id)
        equal((got.description, [c.value for c in got.categories]), ("Manners", [0, 2]))
        assert got in configs.get().data
        self.client.create_score(name=name, value="polite", config_id=config.id, session_id=unique("session"))
        self.client.flush()
        (score,) = native("/api/public/v2/scores", configId=config.id)["data"]
        equal((score["value"], score["stringValue"]), (2, "polite"))

    def test_media(self) -> None:
        sent = image_message()
        generation = self.client.start_observation(name="look", as_type="generation", input=sent, output="A cat.").end()
        self.check_media(self.generation_of(generation.trace_id)[0], sent)

    def test_datasets(self) -> None:
        dataset, name, api = self.new_dataset(), unique("exact"), self.client.api
        result = dataset.run_experiment(
            name="first",
            task=lambda **_: "Paris",
            evaluators=[lambda output, expected_output, **_: Evaluation(name=name, value=output == expected_output)],
            run_evaluators=[lambda **_: Evaluation(name=name, value=0.5)],
        )
        self.client.flush()
        if MAJOR < 5:
            items = api.datasets.get_run(quote(dataset.name, safe=""), result.run_name).dataset_run_items
        else:
            since = datetime.now(UTC) - timedelta(hours=1)
            items = api.experiments.list_items(from_start_time=since, dataset_id=dataset.id).data
        equal([i.trace_id for i in items], [result.item_results[0].trace_id])
        equal({s.value for s in (api.score_v_2.get if MAJOR == 3 else api.scores.get_many)(name=name).data}, {0.5, 1})
