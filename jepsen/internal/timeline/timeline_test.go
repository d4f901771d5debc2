package timeline

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

const hostile = `</td><script>alert(1)</script>" onload="x`

// run returns a run in which a hostile value was lost while the leader was down.
func run(t *testing.T) Run {
	t.Helper()
	value := func(v any) json.RawMessage {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	kill := value(check.NemesisFault{Fault: "leader-killed", Detail: hostile})
	ops := []history.Op{
		{Type: history.Invoke, F: check.SetAdd, Value: value(hostile), Node: "n1"},
		{Type: history.OK, F: check.SetAdd, Value: value(hostile), Node: "n1", Revision: 6},
		{Type: history.Invoke, Process: history.Nemesis, F: check.NemesisInject, Value: kill},
		{Type: history.OK, Process: history.Nemesis, F: check.NemesisInject, Value: kill},
		{Type: history.Invoke, Process: history.Nemesis, F: check.NemesisHeal, Value: kill},
		{Type: history.OK, Process: history.Nemesis, F: check.NemesisHeal, Value: kill},
		{Type: history.Invoke, F: check.SetRead, Value: value(nil), Node: hostile},
		{Type: history.OK, F: check.SetRead, Value: value(check.SetAnswer{}), Node: hostile, Revision: 9},
	}
	for i := range ops {
		ops[i].Index, ops[i].Time = i, time.Duration(i+1)*time.Second
	}
	return Run{Title: "a run of " + hostile, Facts: []Fact{{"seed", "7"}}, Ops: ops, Verdicts: []check.Verdict{check.Set(ops)}}
}

func TestAPageShowsWhatWentWrong(t *testing.T) {
	var page bytes.Buffer
	if err := Write(&page, run(t)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"INVALID set", "set, lost", "leader-killed", `class="fault"`, `class="start"`, `class="ok"`, `class="proof"`, "<td>7</td>", "&lt;script&gt;",
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page does not say %q", want)
		}
	}
	for _, never := range []string{"<script", `" onload`, "ZgotmplZ"} {
		if strings.Contains(page.String(), never) {
			t.Errorf("the page has %q", never)
		}
	}
}

func TestAPageOfNothing(t *testing.T) {
	var page bytes.Buffer
	if err := Write(&page, Run{Title: "nothing"}); err != nil || !strings.Contains(page.String(), "<h1>nothing</h1>") {
		t.Errorf("%v\n%s", err, page.String())
	}
}

// The page stays small for any number of calls.
func TestALongRunIsASmallPage(t *testing.T) {
	var ops []history.Op
	for i := range 100000 {
		kind := []history.Type{history.OK, history.Fail, history.Info}[i%3]
		ops = append(ops, history.Op{Index: i, Type: kind, F: "x", Node: fmt.Sprintf("n%d", i%5), Time: time.Duration(i) * time.Millisecond, Value: json.RawMessage("1")})
	}
	var page bytes.Buffer
	if err := Write(&page, Run{Ops: ops}); err != nil || page.Len() > 1<<20 {
		t.Errorf("%d bytes, %v", page.Len(), err)
	}
}

type full struct{}

func (full) Write([]byte) (int, error) { return 0, errFull }

var errFull = errors.New("no space left")

func TestAPageThatCannotBeWritten(t *testing.T) {
	if err := Write(full{}, run(t)); !errors.Is(err, errFull) {
		t.Errorf("%v, want %v", err, errFull)
	}
}
