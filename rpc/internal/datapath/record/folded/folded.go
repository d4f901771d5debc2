// Package folded keeps a record from counting again after its session was folded into the daily totals.
//
// An expiring session leaves keyed digests of its calls, tool invocations and scores. A record that arrives with one of
// them is stored like any other, but with Recording.folded, and usage leaves it out. A deletion leaves no digest.
package folded

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// digestsPerNode keeps a node at about 18 kB.
const digestsPerNode = 1000

var countedTypes = []pb.NodeType{stored.ResponseType, stored.ToolType, stored.SpanType, stored.ScoreType}

// Digests returns the writes that store the digests of a live or archived session.
func Digests(snap *txn.Snapshot, session graph.Position) ([]*logpb.RecordWrite, error) {
	d := snap.Draft()
	var digests [][]byte
	for _, t := range countedTypes {
		for n, err := range stored.Walk(recorded.RemnantsOf(d), graph.Walk{Session: session, Type: t}) {
			if err != nil {
				return nil, err
			}
			kept := identify(d, n.Node).kept
			// Storing the digests of a copy again would let a nightly import add digests forever.
			isCopy := n.GetRecording().GetFolded() && isAnyStored(d, kept)
			if !isCopy && !n.GetRecording().GetInferred() {
				digests = append(digests, kept...)
			}
		}
	}
	slices.SortFunc(digests, bytes.Compare)
	var writes []*logpb.RecordWrite
	for keys := range slices.Chunk(slices.CompactFunc(digests, bytes.Equal), digestsPerNode) {
		kind := &pb.Recording_FoldedDigests{FoldedDigests: &pb.FoldedDigests{Keys: keys}}
		writes = append(writes, txn.Create(&pb.Node{Id: txn.NewID(), Type: stored.FoldedType, Recording: &pb.Recording{Kind: kind}}))
	}
	return writes, d.Err
}

// MarkPlanned marks the planned records that the daily totals count already.
func MarkPlanned(d *txn.Draft) {
	if len(d.Steps) == 0 || !hasDigests(d) {
		return
	}
	for _, step := range d.Steps {
		mark(d, cmp.Or(step.GetCreate(), step.GetReplace()))
	}
}

// MarkImported is [MarkPlanned] for the nodes of an import.
func MarkImported(snap *txn.Snapshot, nodes []*pb.Node) error {
	d := snap.Draft()
	if !hasDigests(d) {
		return d.Err
	}
	for _, n := range nodes {
		mark(d, n)
		d.Keep(n)
	}
	return d.Err
}

// MarkIfExpiredAs marks the planned response of an undated chat if it has expired under another node id. Releases before 0.11.0
// derived that id from the file, and left no other digest of a chat without a conversation id.
func MarkIfExpiredAs(d *txn.Draft, response *pb.Node, id string) {
	if !hasDigests(d) {
		return
	}
	r := response.GetResponse()
	undated := &pb.ResponseNode{Content: r.GetContent(), TokenUsage: r.GetTokenUsage()}
	earlier := &pb.Node{Id: id, Type: stored.ResponseType, NodeData: &pb.Node_Response{Response: undated}}
	if isAnyStored(d, identify(d, earlier).sought) {
		response.Recording.Folded = true
	}
}

func hasDigests(d *txn.Draft) bool {
	count, err := d.View.CountNodes(0, stored.FoldedType)
	return d.OK(err) && count > 0
}

// mark marks a record as folded if the daily totals count it already. n may be nil.
func mark(d *txn.Draft, n *pb.Node) {
	if !slices.Contains(countedTypes, n.GetType()) || n.GetRecording().GetFolded() {
		return
	}
	invoker := d.Node(n.GetToolInvocation().GetResponseId())
	isOfFoldedCall := stored.Call(invoker) != nil && invoker.Recording.Folded
	if isOfFoldedCall || isAnyStored(d, identify(d, n).sought) {
		n.Recording = cmp.Or(n.Recording, &pb.Recording{})
		n.Recording.Folded = true
	}
}

func isAnyStored(d *txn.Draft, digests [][]byte) bool {
	return slices.ContainsFunc(digests, func(digest []byte) bool { return len(d.Positions(0, digest, 1)) > 0 })
}
