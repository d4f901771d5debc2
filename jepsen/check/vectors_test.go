package check

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
)

// vector is a history of lists with what Elle 0.2.8 says of it.
type vector struct {
	ID     string
	Ops    []history.Op
	strict bool
}

// vectors are the histories that Elle judged. They were made at random.
func vectors(t *testing.T) []vector {
	t.Helper()
	packed, err := os.Open("testdata/listappend-540-histories.jsonl.gz")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = packed.Close() })
	unpacked, err := gzip.NewReader(packed)
	if err != nil {
		t.Fatal(err)
	}
	verdicts := map[string]bool{}
	said, err := os.Open("testdata/listappend-540-elle-verdicts.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = said.Close() })
	each(t, said, func(v struct {
		ID     string
		Strict bool
	},
	) {
		verdicts[v.ID] = v.Strict
	})
	var all []vector
	each(t, unpacked, func(v vector) {
		strict, known := verdicts[v.ID]
		if !known {
			t.Errorf("Elle says nothing of %s", v.ID)
		}
		v.strict = strict
		all = append(all, v)
	})
	if len(all) != 540 {
		t.Fatalf("%d histories, want 540", len(all))
	}
	return all
}

// each reads one JSON value a line.
func each[T any](t *testing.T, in io.Reader, visit func(T)) {
	t.Helper()
	d := json.NewDecoder(bufio.NewReader(in))
	for {
		var v T
		switch err := d.Decode(&v); {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			t.Fatal(err)
		}
		visit(v)
	}
}

// TestElleAgrees: our verdict is Elle's on every history that it judged, and most of the rules are needed for that. What the others are needed
// for, TestEveryRuleIsNeeded shows.
func TestElleAgrees(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	all := vectors(t)
	wrong := 0
	slips := map[string]int{}
	for n, v := range all {
		if n%everyNth != 0 {
			continue
		}
		got := ListAppend(v.Ops)
		if got.Unknown != "" || got.Valid != v.strict {
			t.Errorf("%s: %v, Elle says %v: %+v", v.ID, got, v.strict, got.Anomalies)
		}
		if v.strict {
			continue
		}
		wrong++
		lists, counts, err := readLists(v.Ops)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range listAppend().names() {
			lists.precedence = newPrecedence(len(lists.transactions))
			if listAppend().judge(lists, counts, name).Passed() {
				slips[name]++
			}
		}
	}
	t.Logf("%d histories are not strictly serializable; of them slip without a rule: %v", wrong, slips)
	if everyNth > 1 {
		return
	}
	if wrong != 291 {
		t.Errorf("%d histories are not strictly serializable, want 291", wrong)
	}
	for _, name := range []string{"aborted-read", "duplicate", "incompatible-order", "internal", "lost-append", realTime, readWrite, writeRead, writeWrite} {
		if slips[name] == 0 {
			t.Errorf("without %s none of Elle's histories slips", name)
		}
	}
}
