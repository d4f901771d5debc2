"""Version 2 of the Python SDK, which sends events."""

import unittest

from all_versions import QUESTION, AllVersions, check_session, equal, image_message, unique
from langfuse.decorators import langfuse_context, observe


class Python2(AllVersions, unittest.TestCase):
    def test_tracing(self) -> None:
        key, client = unique("session"), self.client
        trace = client.trace(name="answer", input={"q": 1}, tags=["a"], metadata={"plan": "free"})
        span = trace.span(name="step", input="in")
        generation = span.generation(name="chat", model="gpt-4o", input=QUESTION)
        client.flush()
        generation.end(output="Paris", usage={"input": 11, "output": 2})
        span.end(output={"n": 1})
        client.flush()
        trace.update(session_id=key, user_id="ada", output="Paris", tags=["b"], metadata={"seats": 2})
        client.flush()
        check_session(key, turns=1, tokens=13)
        got = client.fetch_trace(trace.id).data
        equal((got.name, got.input, got.output, got.tags), ("answer", {"q": 1}, "Paris", ["a", "b"]))
        equal(got.metadata, {"plan": "free", "seats": 2})
        equal([(o.input, o.output) for o in got.observations], [("in", {"n": 1}), (QUESTION, "Paris")])
        equal(client.fetch_observation(generation.id).data.parent_observation_id, span.id)
        equal([o.usage.total for o in client.fetch_observations(trace_id=trace.id, type="GENERATION").data], [13])
        equal([t.id for t in client.fetch_traces(session_id=key).data], [trace.id])
        equal([t.id for t in client.api.sessions.get(key).traces], [trace.id])
        assert key in [s.id for s in client.fetch_sessions().data]

    def test_decorator(self) -> None:
        key = unique("session")

        @observe(as_type="generation")
        def ask(messages: list[dict[str, str]]) -> str:
            langfuse_context.update_current_observation(model="gpt-4o", usage_details={"input": 3, "output": 4})
            langfuse_context.update_current_trace(session_id=key, user_id="ada")
            return "Paris"

        ask(QUESTION)
        langfuse_context.flush()
        check_session(key, turns=1, tokens=7)

    def test_scores(self) -> None:
        trace, vote = self.client.trace(name="rated"), unique("vote")
        trace.score(name="tone", value="polite")
        for value in (0, 1):
            trace.score(id=vote, name=vote, value=value, data_type="BOOLEAN", comment="<b>")
            self.client.flush()
        equal({s.string_value for s in self.client.fetch_trace(trace.id).data.scores}, {"polite", "True"})
        equal(self.client.api.score.get_by_id(vote).comment, "<b>")
        equal([s.value for s in self.client.api.score.get(name=vote).data], [1])

    def test_media(self) -> None:
        sent = image_message()
        generation = self.client.generation(input=sent, output="A cat.")
        self.client.flush()
        self.check_media(self.client.fetch_observation(generation.id).data.input, sent)

    def test_datasets(self) -> None:
        dataset, trace = self.new_dataset(), self.client.trace(output="Paris")
        dataset.items[0].link(trace, "first run")
        self.client.flush()
        run = self.client.get_dataset_run(dataset.name, "first run")
        equal([i.trace_id for i in run.dataset_run_items], [trace.id])
