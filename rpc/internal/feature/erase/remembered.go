package erase

// This file looks up ids in the erasures that the cluster remembers. Their receipts outlast the stored marks.

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// Remembered searches the marks of the remembered erasures. It decodes a tenant's receipts once for each version.
type Remembered struct {
	Erasures interface {
		Version() uint64
		All() ([]*logpb.Erasure, error)
	}

	mu       sync.Mutex
	version  uint64
	byTenant map[graph.Tenant][]packedMark
}

type packedMark [recorded.MarkBytes]byte

func compareMarks(a, b packedMark) int { return bytes.Compare(a[:], b[:]) }

// Names reports whether an erasure of a tenant names the id of a record, a response, a call or a trace.
func (r *Remembered) Names(t graph.Tenant, id string) (bool, error) {
	erased, err := r.sortedMarks(t)
	return slices.ContainsFunc(recorded.IDMarks(id), func(mark []byte) bool {
		_, found := slices.BinarySearchFunc(erased, packedMark(mark), compareMarks)
		return found
	}), err
}

func (r *Remembered) sortedMarks(t graph.Tenant) ([]packedMark, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if version := r.Erasures.Version(); r.byTenant == nil || version != r.version {
		r.version = version
		r.byTenant = map[graph.Tenant][]packedMark{}
	}
	if marks, cached := r.byTenant[t]; cached {
		return marks, nil
	}
	all, err := r.Erasures.All()
	if err != nil {
		return nil, fmt.Errorf("read the erasures: %w", err)
	}
	var marks []packedMark
	for _, e := range all {
		if graph.Tenant(e.OfTenant) != t {
			continue
		}
		draft := erasure.DraftOf(e)
		list := slices.Concat(draft.CallDigests, draft.MemoryDigests, draft.LateDigests)
		for ; len(list) >= recorded.MarkBytes; list = list[recorded.MarkBytes:] {
			marks = append(marks, packedMark(list))
		}
	}
	slices.SortFunc(marks, compareMarks)
	r.byTenant[t] = marks
	return marks, nil
}
