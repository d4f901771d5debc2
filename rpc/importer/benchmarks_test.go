package importer

import (
	"encoding/json"
	"path/filepath"
	"sort"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// decodeLines decodes each line of a file of a data set.
func decodeLines[T any](t *testing.T, path ...string) []T {
	t.Helper()
	var all []T
	for _, line := range fileLines(t, path...) {
		var one T
		if err := json.Unmarshal([]byte(line), &one); err != nil {
			t.Fatal(err)
		}
		all = append(all, one)
	}
	return all
}

// exchanges are the questions and answers of records, as "id of question | model | place | asked | answered", sorted.
func exchanges(nodes []*pb.Node, idKey string) []string {
	ids, asked := make(map[string]string), make(map[string]string)
	var all []string
	for _, n := range nodes {
		switch n.Type {
		case pb.NodeType_NODE_TYPE_SESSION:
			ids[n.Id] = n.GetSession().Metadata[idKey]
		case pb.NodeType_NODE_TYPE_PROMPT:
			asked[n.Id] = n.GetPrompt().Content
			all = append(all, exchange(ids[n.SessionId], "", n.GetPrompt().Content, ""))
		case pb.NodeType_NODE_TYPE_RESPONSE:
			r := n.GetResponse()
			all = append(all, exchange(ids[n.SessionId], r.Metadata.Model, asked[r.PromptId], r.Content))
		}
	}
	sort.Strings(all)
	return all
}

func exchange(parts ...string) string { return strings.Join(parts, " | ") }

func TestArenaHardTextsAreByteIdentical(t *testing.T) {
	nodes, _ := readAll(t, "arena-hard-v0.1")
	var want []string
	for _, q := range decodeLines[struct{ UID, Prompt string }](t, "arena-hard-v0.1", "question.jsonl") {
		want = append(want, exchange(q.UID, "", q.Prompt, ""))
	}
	type line struct {
		UID, Model string
		Messages   []struct{ Content json.RawMessage }
	}
	for _, name := range []string{"gpt-3.5-turbo-0125.jsonl", "gpt-4-0314.jsonl"} {
		for _, a := range decodeLines[line](t, "arena-hard-v0.1", "model_answer", name) {
			var asked string
			var answered struct{ Answer string }
			if err := json.Unmarshal(a.Messages[0].Content, &asked); err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal(a.Messages[1].Content, &answered); err != nil {
				t.Fatal(err)
			}
			want = append(want, exchange(a.UID, a.Model, asked, answered.Answer))
		}
	}
	sort.Strings(want)
	if diff := cmp.Diff(want, exchanges(nodes, "uid")); diff != "" {
		t.Errorf("texts (-files +records):\n%s", diff)
	}
	for _, n := range nodes {
		if r := n.GetResponse(); r != nil && r.Timestamp == nil {
			t.Errorf("response %s has no time", n.Id)
		}
	}
}

func TestMTBenchTextsAreByteIdentical(t *testing.T) {
	nodes, edges := readAll(t, "mt-bench")
	var want []string
	type line struct {
		ID      json.Number `json:"question_id"`
		Model   string      `json:"model_id"`
		Turns   []string
		Choices []struct{ Turns []string }
	}
	for _, set := range []string{"mt_bench", "vicuna_bench"} {
		turns := make(map[json.Number][]string)
		for _, q := range decodeLines[line](t, "mt-bench", set, "question.jsonl") {
			turns[q.ID] = q.Turns
			for _, text := range q.Turns {
				want = append(want, exchange(q.ID.String(), "", text, ""))
			}
		}
		for _, a := range decodeLines[line](t, "mt-bench", set, "reference_answer", "gpt-4.jsonl") {
			for i, text := range a.Choices[0].Turns {
				want = append(want, exchange(a.ID.String(), a.Model, turns[a.ID][i], text))
				if i > 0 { // it also follows the first turn alone
					want = append(want, exchange(a.ID.String(), "", turns[a.ID][i], ""))
				}
			}
		}
	}
	sort.Strings(want)
	if diff := cmp.Diff(want, exchanges(nodes, "question_id")); diff != "" {
		t.Errorf("texts (-files +records):\n%s", diff)
	}
	variables := 0
	texts := make(map[string]string)
	for _, n := range nodes {
		if m := n.GetTemplate(); m != nil {
			variables += len(m.Variables)
			texts[m.Name] = m.TemplateText + m.Metadata["system_prompt"]
		}
	}
	for _, j := range decodeLines[map[string]string](t, "mt-bench", "judge_prompts.jsonl") {
		if texts[j["name"]] != j["prompt_template"]+j["system_prompt"] {
			t.Errorf("template %s: %q", j["name"], texts[j["name"]])
		}
	}
	if variables != 36 {
		t.Errorf("%d variables, want 36 as the README says", variables)
	}
	if got := countEdges(edges, pb.EdgeType_EDGE_TYPE_INHERITS); got != 4 {
		t.Errorf("%d templates inherit, want the 4 for several turns", got)
	}
}

func TestVicunaEvalTextsAreByteIdentical(t *testing.T) {
	nodes, _ := readAll(t, "vicuna-blog-eval")
	type line struct {
		ID    json.Number `json:"question_id"`
		Model string      `json:"model_id"`
		Text  string
	}
	var want []string
	asked := make(map[json.Number]string)
	for _, q := range decodeLines[line](t, "vicuna-blog-eval", "question.jsonl") {
		asked[q.ID] = q.Text
		want = append(want, exchange(q.ID.String(), "", q.Text, ""))
	}
	paths, err := filepath.Glob(filepath.Join(samples.Published(t, "vicuna-blog-eval"), "answer", "*.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		for _, a := range decodeLines[line](t, "vicuna-blog-eval", "answer", filepath.Base(path)) {
			want = append(want, exchange(a.ID.String(), a.Model, asked[a.ID], a.Text))
		}
	}
	sort.Strings(want)
	if diff := cmp.Diff(want, exchanges(nodes, "question_id")); diff != "" {
		t.Errorf("texts (-files +records):\n%s", diff)
	}
	for _, n := range nodes {
		if r := n.GetResponse(); r != nil && r.Metadata.Custom["model_version"] == "" {
			t.Errorf("response %s does not know its model's version", n.Id)
		}
		// The README counts no variables, but its mapping names these four.
		if m := n.GetTemplate(); m != nil && (len(m.Variables) != 4 || m.Variables[3].GetDefaultValue() == "") {
			t.Errorf("template %s has the variables %v", m.Name, m.Variables)
		}
	}
}

// TestBFCLTextsAreByteIdentical compares questions and expressions, and looks for what the arguments hold in the expression.
func TestBFCLTextsAreByteIdentical(t *testing.T) {
	nodes, _ := readAll(t, "bfcl-multi-turn")
	var want, got said
	for _, line := range decodeLines[bfclLine](t, "bfcl-multi-turn", "BFCL_v4_multi_turn_base.json") {
		for _, turn := range line.Question {
			want.Prompts = append(want.Prompts, turn[0].Content)
		}
	}
	for _, line := range decodeLines[bfclLine](t, "bfcl-multi-turn", "possible_answer", "BFCL_v4_multi_turn_base.json") {
		for _, calls := range line.Calls {
			want.Calls = append(want.Calls, calls...)
		}
	}
	tools := make(map[string]bool)
	for _, n := range nodes {
		if p := n.GetPrompt(); p != nil {
			got.Prompts = append(got.Prompts, p.Content)
			if len(p.Metadata.ToolsAvailable) == 0 && !n.Recording.Inferred { // such a prompt ends no call
				t.Errorf("prompt %s knows no tools", n.Id)
			}
		}
		if v := n.GetToolInvocation(); v != nil {
			expression := v.Metadata["expression"]
			got.Calls = append(got.Calls, expression)
			tools[v.ToolName] = true
			var arguments map[string]any
			if err := json.Unmarshal([]byte(v.Parameters), &arguments); err != nil || !strings.HasPrefix(expression, v.ToolName+"(") {
				t.Errorf("%s: %s(%s), %v", expression, v.ToolName, v.Parameters, err)
			}
			for name, value := range arguments {
				text, isText := value.(string)
				if name == "args" || isText && !strings.Contains(expression, text) && !strings.Contains(expression, `\`) {
					t.Errorf("%s: %s is %v", expression, name, value)
				}
			}
			if v.Status != records.StatusPending {
				t.Errorf("%s: status %s, and nothing ran", expression, v.Status)
			}
		}
	}
	want.sort()
	got.sort()
	if len(tools) != 81 {
		t.Errorf("%d tools, want 81 as the README says", len(tools))
	}
	if strings.Join(got.Prompts, "\n") != strings.Join(want.Prompts, "\n") || strings.Join(got.Calls, "\n") != strings.Join(want.Calls, "\n") {
		t.Error("questions or expressions differ from the files")
	}
}

// bfclLine is a line as the test reads it.
type bfclLine struct {
	ID       string
	Question [][]struct{ Content string }
	Calls    [][]string `json:"ground_truth"`
}
