//go:build !wasip1

package store

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

func mixedKinds() []byte {
	return []byte{kindNode, kindNodeID, kindEdge, kindEdgeID, kindOut, kindIn, kindSession, kindState, kindInvocations}
}

func TestLargeFlushesEndTablesAtEachKind(t *testing.T) {
	const first, second = graph.DefaultTenant, graph.DefaultTenant + 1
	var b tableBoundaries
	b.flushBytes.Store(minFlushBytesByKind)
	for _, span := range []struct{ start, end []byte }{
		{systemKey, []byte{spaceFeed}},
		{[]byte{spaceFeed, 7}, []byte{spaceTenantFeed}},
		{positionKey(first, kindNode, 7), tenantKey(first, kindNodeID, 0)},
		{positionKey(first, kindEdge, 7), tenantKey(first, kindEdgeID, 0)},
		{positionKey(second, kindEdge, 7), []byte{spaceDerived}},
		{DerivedKey(3, second, []byte("key")), []byte{spaceDerived, 4}},
	} {
		if _, end, err := b.spanPolicy(span.start); err != nil || !bytes.Equal(end, span.end) {
			t.Errorf("the span of %x ends at %x, %v; want %x", span.start, end, err, span.end)
		}
	}
}

func TestALargeFlushWritesATableForEachKind(t *testing.T) {
	o := testOptions(t)
	o.MemTableBytes = DefaultMemTableBytes
	f := newFlushFixture(t, o)
	f.e.boundaries.flushBytes.Store(minFlushBytesByKind - 1)
	f.write([]byte("value"), mixedKinds()...)
	f.write(make([]byte, minFlushBytesByKind), kindNode)
	noError(t, f.e.flush())
	if got, want := f.s.L0Tables(), int64(len(mixedKinds())); got != want {
		t.Errorf("the flush wrote %d tables, want %d", got, want)
	}
	f.wantAllRows()
}

// Only nodes, which have their own compression, gain a table with each compaction of L0. The other kinds share one.
func TestSmallFlushesAddNoTablesForTheirKinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlushFixture(t, testOptions(t))
		f.e.boundaries.flushBytes.Store(DefaultMemTableBytes) // as after a time of heavy load
		const flushes = 200
		for range flushes {
			f.write([]byte("value"), mixedKinds()...)
			f.flush()
		}
		want := int64(flushes/mergedSublevels + 2*len(mixedKinds()))
		if got := f.e.db.Metrics().Total().TablesCount; got > want {
			t.Errorf("%d tables after %d small flushes, want at most %d", got, flushes, want)
		}
		f.wantAllRows()
	})
}
