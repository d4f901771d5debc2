package dataset

import (
	"fmt"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

func conversation(system, question string) string {
	return fmt.Sprintf(`[{"role": "system", "content": %q}, {"role": "user", "content": %q}]`, system, question)
}

// edit puts the input and the variables of the item "a", and returns its variables.
func (f *fixture) edit(input, variables string) (string, error) {
	item, err := f.PutItem(f.ctx, &pb.DatasetItem{Dataset: "d", Id: "a", Json: &pb.DatasetItemJson{Input: input, Variables: variables}})
	return item.GetJson().GetVariables(), err
}

func TestAnEditedInputRenewsItsVariables(t *testing.T) {
	const original = `{"n":"5","question":"Item 5?","who":"Ada"}`
	chat := func(system, question string) string { return `{"messages":` + conversation(system, question) + `}` }
	sofa := chat("Serve Ada.", "Q: A sofa?")
	for name, c := range map[string]struct {
		// Each edit has an input and variables. An empty want means that the last is refused.
		edits [][2]string
		want  string
	}{
		"question":         {[][2]string{{sofa}}, `{"n":"5","question":"A sofa?","who":"Ada"}`},
		"variables resent": {[][2]string{{sofa, original}}, `{"n":"5","question":"A sofa?","who":"Ada"}`},
		"sheet twice":      {[][2]string{{sofa, original}, {sofa, original}}, `{"n":"5","question":"A sofa?","who":"Ada"}`},
		"undone":           {[][2]string{{sofa}, {chat("Serve Ada.", "Q: Item 5?"), original}}, original},
		"another edited":   {[][2]string{{sofa, `{"question":"Item 5?","who":"Bob"}`}}, `{"question":"A sofa?","who":"Bob"}`},
		"both edited":      {[][2]string{{sofa, `{"question":"Own"}`}}, `{"question":"Own"}`},
		"variables alone":  {[][2]string{{sofa}, {"", original}}, original},
		"plain text":       {[][2]string{{`"Q: A sofa?"`}}, `{"n":"5","question":"A sofa?","who":"Ada"}`},
		"instructions":     {[][2]string{{chat("Serve Bob.", "Q: Item 5?")}}, `{"n":"5","question":"Item 5?","who":"Bob"}`},
		"other wording":    {[][2]string{{chat("Assist Ada.", "Q: Item 5?")}}, original},
		"no match":         {[][2]string{{chat("Serve Ada.", "Item 5? Or 6?")}}, ""},
		"cleared":          {[][2]string{{chat("Serve Ada.", "Item 6?"), "null"}, {sofa, `{"a":1}`}}, `{"a":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			do(f, (&prompt.Service{Graph: f.g}).CreatePrompt, `{"name": "p", "messages": %s}`, conversation("Serve {{who}}.", "Q: {{question}}"))
			f.record(fmt.Sprintf(`{"call_id": "c", "input": %s, "output": "No.", "template": {"name": "p", "version": "1", "variables": %s}}`,
				conversation("Serve Ada.", "Q: Item 5?"), original))
			do(f, f.PutItem, `{"dataset": "d", "id": "a", "source_response_id": "c"}`)
			var got string
			var err error
			for _, edit := range c.edits {
				got, err = f.edit(edit[0], edit[1])
			}
			if c.want == "" {
				f.g.WantRefusal(err, graph.Invalid, "variables")
				return
			}
			f.want(c.want+" <nil>", got, err)
		})
	}
}

func TestAVariableFollowsTheQuestionWithoutAPrompt(t *testing.T) {
	f := start(t)
	for _, edit := range [][3]string{
		{`"Old <?>"`, `{"id":9007199254740993,"q":"Old <?>"}`, `{"id":9007199254740993,"q":"Old <?>"}`},
		{`"New?"`, "", `{"id":9007199254740993,"q":"New?"}`},
	} {
		got, err := f.edit(edit[0], edit[1])
		f.want(edit[2]+" <nil>", got, err)
	}
}

func TestAnItemTakesACorrectionThatIsNewerThanItsExpectedOutput(t *testing.T) {
	f := start(t)
	f.record(`{"call_id": "c", "input": "Return it?", "output": "No."}`)
	correct := func(text string) {
		do(f, (&score.Service{Graph: f.g}).Put, `{"id": "s", "name": "output", "data_type": "correction", "value": %q, "call_id": "c"}`, text)
	}
	collect := func(want string) string {
		t.Helper()
		reply := do(f, f.AddItems, `{"dataset": "d", "ids": ["c"]}`)
		item := do(f, f.ListItems, `{"dataset": "d"}`).Items[0]
		f.want(want, reply.Updated, item.ExpectedOutput.GetStringValue())
		return item.Id
	}
	correct("first")
	id := collect("0 first")
	correct("second")
	do(f, f.PutItem, `{"dataset": "d", "id": %q, "metadata": {"topic": "returns"}}`, id)
	collect("1 second")
	do(f, f.PutItem, `{"dataset": "d", "id": %q, "expected_output": "edited"}`, id)
	collect("0 edited")
}
