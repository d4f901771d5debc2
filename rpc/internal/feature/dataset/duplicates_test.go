package dataset

import (
	"fmt"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

func TestDuplicatesAreCountedOrSkipped(t *testing.T) {
	for skips, want := range map[bool]string{false: "3 1 4", true: "2 1 3"} {
		f := start(t)
		for id, question := range map[string]string{"first": "q", "again": "q", "corrected": "q", "other": "r"} {
			f.record(fmt.Sprintf(`{"call_id": %[1]q, "model": %[1]q, "output": "a", "input": [{"role": "user", "content": %[2]q},
				{"role": "assistant", "tool_calls": [{"id": %[1]q, "type": "function", "function": {"name": "f", "arguments": "{}"}}]},
				{"role": "tool", "tool_call_id": %[1]q, "content": "found"}]}`, id, question))
		}
		do(f, (&score.Service{Graph: f.g}).Put, `{"name": "output", "data_type": "correction", "value": "b", "call_id": "corrected"}`)
		do(f, f.AddItems, `{"dataset": "d", "ids": ["first"]}`)
		reply := do(f, f.AddItems, `{"dataset": "d", "ids": ["again", "first", "corrected", "other"], "skip_duplicates": %t}`, skips)
		f.want(want, reply.Added, reply.Duplicates, do(f, f.GetDataset, `{"dataset": "d"}`).ItemCount)
	}
}
