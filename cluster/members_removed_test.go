package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

func TestRemovalsAreBounded(t *testing.T) {
	r := &removals{dir: identity.Folder(t.TempDir())}
	for i := range maxRemovals {
		if err := r.add([]string{fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.add([]string{"0", ""}); err != nil {
		t.Errorf("nothing new: %v", err)
	}
	if err := r.NoteRemoved("one more"); !errors.Is(err, errManyRemovals) {
		t.Errorf("one more: got %v, want %v", err, errManyRemovals)
	}
	kept, err := r.dir.Removed()
	if err != nil || len(kept) != maxRemovals {
		t.Errorf("kept %d, %v", len(kept), err)
	}
}

// TestAReportIsGivenWhenRemovalsCannotBeWritten checks that a node reports its status even if it cannot persist the
// list of removed nodes. Otherwise it would be considered dead.
func TestAReportIsGivenWhenRemovalsCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t, 1, nil).nodes[0]
		m := &Members{}
		unwritable := &removals{dir: identity.Folder(filepath.Join(t.TempDir(), "gone"))}
		m.running.Store(&memberRunner{node: n, gossip: gossipView{}, removed: unwritable, size: openIntendedSize(n)})
		reply, err := (&memberServer{members: m}).Report(t.Context(), &peerpb.ReportRequest{Removed: []string{"n7"}})
		if err != nil || reply.NodeId != n.Identity().NodeID {
			t.Errorf("report: %v, %v", reply, err)
		}
	})
}
