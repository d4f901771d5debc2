package storagetest

import (
	"reflect"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Storage is the implementation under test. It starts empty.
type Storage interface {
	// Begin opens a batch; only one is open at a time.
	Begin() Batch
	// View returns an immutable view of the committed state. It must stay readable until the test ends.
	View(t graph.Tenant) graph.View
	// Rows lists every stored row except the one that holds the position counter.
	Rows() []string
}

// Batch is a set of writes that is committed atomically.
type Batch interface {
	// Tx reads and changes one tenant. Every Tx of a batch sees the others' changes.
	Tx(t graph.Tenant) graph.Tx
	// Savepoint sets the state that Revert rolls back to.
	Savepoint()
	Revert()
	Commit()
}

// Run runs each conformance test on a fresh storage.
func Run(t *testing.T, open func(t *testing.T) Storage) {
	for _, c := range []struct {
		name  string
		check func(w *world)
	}{
		{"records are found by id and by position", recordsAreFound},
		{"ids of any form are told apart", idsAreToldApart},
		{"what is not there is not an error", absenceIsNoError},
		{"revisions are of the record, not of its wire", revisionsAreOfTheRecord},
		{"walks go newest first or oldest first", walksAreOrdered},
		{"equal times are ordered by position", tiesGoByPosition},
		{"walks keep to session, type and attribute", walksKeepToTheirSubject},
		{"walks keep to times, inclusive", walksKeepToTimes},
		{"walks resume strictly after a place", walksResume},
		{"extreme times keep their order", extremeTimes},
		{"attributes are exact", attributesAreExact},
		{"edges come in commit order whatever their types", edgesInCommitOrder},
		{"a loop leaves and enters its node", loops},
		{"counters count", countersCount},
		{"sessions are counted while active", activeSessions},
		{"invocations are kept with their response", invocations},
		{"tenants are apart", tenantsAreApart},
		{"a replaced node moves its index entries", replacing},
		{"what is removed leaves nothing", removingLeavesNothing},
		{"a reverted change leaves no trace", revertLeavesNoTrace},
		{"revert goes back to the last mark only", revertToTheLastMark},
		{"a view does not change", viewsDoNotChange},
		{"writes are seen by open walks without harm", writingWhileWalking},
		{"a deleted session is hidden with its members", tombstoneOfSession},
		{"of an archived session only the members are hidden", archivedSession},
		{"a deleted node is hidden with its edges", tombstoneOfNode},
		{"hidden edges are subtracted once", hiddenEdgesOnce},
		{"deletions are swept in the order of their commits", tombstonesInOrder},
	} {
		t.Run(c.name, func(t *testing.T) { c.check(&world{t: t, s: open(t)}) })
	}
}

// T is the part of *testing.T that property-based tests also provide.
type T interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

func equal(t T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s:\n got %v\nwant %v", what, got, want)
	}
}

// all collects a sequence and fails the test on an error.
func all[V any](t T, seq func(yield func(V, error) bool)) []V {
	t.Helper()
	out := []V{}
	for v, err := range seq {
		if err != nil {
			t.Fatalf("sequence: %v", err)
		}
		out = append(out, v)
	}
	return out
}

// must fails the test if a lookup returns an error.
func must[V any](t T) func(v V, ok bool, err error) (V, bool) {
	return func(v V, ok bool, err error) (V, bool) {
		t.Helper()
		if err != nil {
			t.Fatalf("look-up: %v", err)
		}
		return v, ok
	}
}

func count(t T, n int64, err error) int64 {
	t.Helper()
	if err != nil {
		t.Fatalf("count: %v", err)
	}
	return n
}
