package importer

import (
	"strings"
	"testing"
)

func TestReadRowsDecodesRagasSamples(t *testing.T) {
	for _, c := range []struct{ table, column, want string }{
		{`Why?,"['a', ""it's""]"`, "reference_contexts", `["a","it's"]`},
		{`Why?,['a b' 'array(']`, "reference_contexts", `["a b","array("]`},
		{`"[{'content': 'Hi', 'type': 'human'} {'type': 'ai', 'tool_calls': array([{'name': 'w', 'args': {}}], dtype=object)}]",[]`, "messages", `"name":"w"`},
		{`[1],[]`, "user_input", `"[1]"`},
		{`"[{'content': 'Hi', 'metadata': None, 'type': 'human'}]",[]`, "messages", `"role":"user"`},
	} {
		got := ""
		source := tableSource("user_input,reference_contexts\n" + c.table + "\n")
		err := ReadRows(t.Context(), source, RowOptions{Columns: []string{"user_input"}}, func(r Row) error {
			got = string(r.Values[c.column])
			return nil
		})
		if err != nil || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, %v; want %s", c.table, got, err, c.want)
		}
	}
}
