package memory

// This file warns of the memories that a filter omits because a plugin changed their metadata beyond recognition.

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxUnlistedRead bounds the memories of one entry that are read for a warning.
const maxUnlistedRead = 400

func unlistedPrefix(d subject.Digester, digest string) []byte {
	return d.Sum("unlisted memory entry", digest)[:graph.LookupKeyBytes]
}

// A resolver returns the metadata with which a filter compares a memory.
type resolver func(*pb.Node) subject.Resolved

// An omissionCheck finds a memory that a read accepts with its metadata as sent, but not as stored.
type omissionCheck struct {
	namespace []string
	wanted    map[string]string
	accepts   func(*pb.Node, resolver) bool
}

// warnings names one such memory, if there is any. rows may have been opened for any consumer.
func (c omissionCheck) warnings(st *txn.Snapshot, rows *derived.Tx) ([]string, error) {
	for _, filterKey := range slices.Sorted(maps.Keys(c.wanted)) {
		for _, key := range subject.Keys(filterKey) {
			id, err := c.find(st, rows, st.Digester().Digest(key, c.wanted[filterKey]))
			if err != nil {
				return nil, err
			}
			if id != "" {
				return []string{fmt.Sprintf("the result omits memories that belong to this %s but do not show it, such as %s: "+
					"it was changed by a plugin; select them by namespace or id", key, id)}, nil
			}
		}
	}
	return nil, nil
}

func (c omissionCheck) find(st *txn.Snapshot, rows *derived.Tx, digest string) (id string, err error) {
	d := st.Digester()
	asSent := func(n *pb.Node) subject.Resolved { return d.AsSent(d.ResolveMemory(n), d.Unlisted(n), c.wanted) }
	read := 0
	err = rows.Scan(derived.Range{Kind: kindMember, Prefix: unlistedPrefix(d, digest), Reverse: true}, func(key, _ []byte) (bool, error) {
		n, err := stored.Decode(st.Graph.NodeAt(positionOf(key)))
		if isUnder(stored.Memory(n.Node), c.namespace) && c.accepts(n.Node, asSent) && !c.accepts(n.Node, d.ResolveMemory) {
			id = n.Id
		}
		read++
		return id == "" && read < maxUnlistedRead, err
	})
	return id, err
}

func (s *Selection) omitted(st *txn.Snapshot, rows *derived.Tx) ([]string, error) {
	return omissionCheck{s.request.Namespace, s.metadata, s.acceptsWith}.warnings(st, rows)
}

// OmittedMemories implements [selection.Omissions].
func (m *Service) OmittedMemories(_ context.Context, st *txn.Snapshot, rows *derived.Tx, s *selection.Selection) ([]string, error) {
	if rows == nil || s.SessionID != "" {
		return nil, nil
	}
	list := &Selection{request: &pb.ListMemoriesRequest{}, metadata: s.Metadata, now: m.Clock(), lookup: st.NewLookup()}
	list.Narrow = func(n *pb.Node) bool { return s.Time.Contains(graph.Time(n)) }
	return list.omitted(st, rows)
}
