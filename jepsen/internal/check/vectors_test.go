package check

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// vector is a list-append history with the verdict of Elle 0.2.8.
type vector struct {
	ID     string
	Ops    []history.Op
	strict bool
}

// vectors returns the randomly generated histories that Elle checked.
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
	verdictFile, err := os.Open("testdata/listappend-540-elle-verdicts.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = verdictFile.Close() })
	each(t, verdictFile, func(v struct {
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
			t.Errorf("Elle has no verdict for %s", v.ID)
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

// Our verdict equals Elle's on every history, and most rules are necessary for that. TestEveryRuleIsNeeded covers the
// others.
func TestElleAgrees(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	all := vectors(t)
	wrong := 0
	missed := map[string]int{}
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
			if listAppend().checkState(lists, counts, name).Passed() {
				missed[name]++
			}
		}
	}
	t.Logf("%d histories are not strictly serializable; missed without each rule: %v", wrong, missed)
	if everyNth > 1 {
		return
	}
	if wrong != 291 {
		t.Errorf("%d histories are not strictly serializable, want 291", wrong)
	}
	for _, name := range []string{"aborted-read", "duplicate", "incompatible-order", "internal", "lost-append", realTime, readWrite, writeRead, writeWrite} {
		if missed[name] == 0 {
			t.Errorf("without %s no anomaly in Elle's histories is missed", name)
		}
	}
}
