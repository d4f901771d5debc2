package remnants

// This file cuts the remnants of a session into blocks.

import (
	"cmp"
	"hash/crc32"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A block ends when it has this many records, or this many bytes before compression.
const (
	maxBlockRecords = 1024
	maxBlockBytes   = 256 << 10
)

// Types are the node types that blocks hold. A session's blocks have them in this order, so that what a node adds to the
// totals does not depend on a later block.
var Types = []pb.NodeType{
	stored.DocumentType, stored.MessageType, stored.EntryType, stored.PromptType, stored.SpanType, stored.ResponseType,
	stored.ToolType, stored.ScoreType,
}

// A Member is a node without its texts, and the edges that are stored with it.
type Member struct {
	// Node is nil for the session itself. Its id is empty if nothing refers to it.
	Node *pb.Node
	// Position is the one that it had. It orders the nodes of a block.
	Position graph.Position
	Edges    []*pb.Edge
}

// A draft is the records of one block.
type draft struct {
	members []Member
	edges   []*pb.Edge
	size    int
}

// Pack returns the blocks of a session, at least one. The members are in the order of Types, and are modified.
func Pack(session stored.Node, members []Member, keys Keys) (blocks []*pb.ArchivedFacts, err error) {
	drafts := cut(members)
	var checksum uint32
	for i, d := range drafts {
		slices.SortFunc(d.members, func(a, b Member) int { return cmp.Compare(a.Position, b.Position) })
		f := &pb.ArchivedFacts{SessionId: session.Id, Index: uint32(i), Count: uint32(len(drafts)), Terms: d.terms(keys)}
		records := &pb.ExportResponse{Edges: d.edges}
		for _, m := range d.members {
			setIDs(m.Node, "", "")
			records.Nodes = append(records.Nodes, m.Node)
		}
		if len(drafts) > 1 {
			f.Ranges = rangesOf(records.Nodes)
		}
		f.Data, err = encode(session.Record.Position, records)
		if err != nil {
			return nil, err
		}
		checksum = crc32.Update(checksum, crc32.IEEETable, f.Data)
		blocks = append(blocks, f)
	}
	for _, f := range blocks {
		f.Checksum = checksum
	}
	return blocks, nil
}

// cut puts the edges of a node before it, because its totals depend on them.
func cut(members []Member) []*draft {
	drafts := []*draft{{}}
	reserve := func(record proto.Message) *draft {
		d := drafts[len(drafts)-1]
		if len(d.members)+len(d.edges) == maxBlockRecords || d.size >= maxBlockBytes {
			d = &draft{}
			drafts = append(drafts, d)
		}
		d.size += proto.Size(record)
		return d
	}
	for _, m := range members {
		for _, e := range m.Edges {
			d := reserve(e)
			d.edges = append(d.edges, e)
		}
		if m.Node != nil {
			d := reserve(m.Node)
			d.members = append(d.members, m)
		}
	}
	return drafts
}

func (d *draft) terms(keys Keys) (terms []uint32) {
	ids := map[string]bool{}
	for _, m := range d.members {
		n := m.Node
		if n.Id != "" {
			ids[n.Id] = true
			terms = append(terms, idTerm(n.Id))
		}
		if hasTimeTerms(n.Type) {
			terms = append(terms, timeTerm(n.Type, graph.Time(n)))
		}
		for _, key := range allKeys(n, keys) {
			terms = append(terms, keyTerm(key))
		}
	}
	for _, e := range d.edges {
		for _, id := range []string{e.FromNodeId, e.ToNodeId} {
			if !ids[id] {
				terms = append(terms, edgeTerm(id))
			}
		}
	}
	slices.Sort(terms)
	return slices.Compact(terms)
}

func rangesOf(nodes []*pb.Node) (ranges []*pb.ArchivedRange) {
	byType := map[pb.NodeType]*pb.ArchivedRange{}
	for _, n := range nodes {
		r := byType[n.Type]
		if r == nil {
			r = &pb.ArchivedRange{Type: n.Type, First: math.MaxInt64, Last: math.MinInt64}
			byType[n.Type] = r
			ranges = append(ranges, r)
		}
		r.Count++
		r.First = min(r.First, graph.Time(n))
		r.Last = max(r.Last, graph.Time(n))
	}
	return ranges
}
