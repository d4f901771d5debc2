package clitest

import (
	"fmt"
	"testing"
)

func TestAJudgeSkipsAnswersWhoseEvidenceItCannotSee(t *testing.T) {
	const (
		question = `[{"role": "user", "content": "Why?"}]`
		response = `{"object": "response", "output": [%s, {"type": "message", "role": "assistant", "content": "So."}]}`
	)
	e := newEvaluation(t, nil, nil)
	cases := []struct{ input, output, skipped string }{
		{`{"input": "Why?", "previous_response_id": "unknown"}`, `"So."`, "not recorded in full"},
		{`{"messages": ` + question + `, "data_sources": [{"type": "azure_search"}]}`, `"So."`, "not recorded in full"},
		{`{"messages": ` + question + `, "web_search_options": {}}`, `"So."`, "provider added"},
		{`{"contents": [{"role": "user", "parts": [{"text": "Why?"}]}], "tools": [{"googleSearch": {}}]}`, `"So."`, "provider added"},
		{`[{"role": "user", "content": [{"type": "image_url", "image_url": {"url": "data:image/png;base64,AAAA"}}]}]`, `"So."`, "an image"},
		{question, fmt.Sprintf(response, `{"type": "web_search_call", "id": "w", "status": "completed"}`), "provider added"},
		{question, `{"role": "assistant", "content": [{"type": "web_search_tool_result", "tool_use_id": "w",
			"content": [{"type": "web_search_result", "encrypted_content": "AAAA"}]}, {"type": "text", "text": "So."}]}`, "provider added"},
		{question, fmt.Sprintf(response, `{"type": "file_search_call", "id": "f", "status": "completed", "results": [{"text": "FACT"}]}`), ""},
		{`[{"role": "user", "content": [{"type": "search_result", "source": "s", "content": [{"type": "text", "text": "FACT"}]},
			{"type": "text", "text": "Why?"}]}]`, `"So."`, ""},
	}
	for i, c := range cases {
		e.must("record -", fmt.Sprintf(`{"trace_id": "t%d", "session_key": "s%[1]d", "input": %s, "output": %s}`, i, c.input, c.output))
		command := fmt.Sprint("score run faithfulness --model judge --trace t", i)
		if c.skipped == "" {
			e.expect(command, exitOK, 1, "scored 1")
		} else {
			e.expect(command, exitOK, 0, "skipped 1", c.skipped)
		}
	}
	if got := e.requestsWith("FACT"); got != 2 {
		t.Errorf("%d requests have the search results, want 2", got)
	}
	e.expect("score run relevance --model judge", exitOK, len(cases)-1, "skipped 1")
}

func TestImportedChatsAreJudged(t *testing.T) {
	for _, command := range []string{"import -", "import --as-calls -"} {
		e := newEvaluation(t, nil, nil)
		e.must(command, `{"messages": [{"role": "assistant", "content": "Hello."}, {"role": "user", "content": "Boots?"},
			{"role": "assistant", "content": "Size?"}, {"role": "user", "content": "42"}, {"role": "assistant", "content": "In stock."}]}`)
		e.expect("score run faithfulness --model judge", exitOK, 2, "scored 2")
	}
}

func TestARunOfAWorkbookKeepsTheReasonOfEachJudge(t *testing.T) {
	e := newEvaluation(t, nil, nil)
	e.expect("dataset import d ../../../rpc/importer/testdata/tables/chats.xlsx --column Response=expected_output", exitOK, 0, "items 1", "such as D2")
	e.expect("dataset run d r --model m --judge correctness --judge relevance --judge-model judge", exitOK, 3)
	e.expect("dataset compare d r r -o json", exitOK, 0, `"correctness": "supported"`, `"relevance": "supported"`)
}
