// Package remnants keeps what an archived session leaves in the graph: its nodes and edges, without their texts.
//
// March's costs must not change when March's sessions are archived. So a response loses its answer, and keeps its model,
// tokens and time. [Pack] compresses such records into blocks, and a [View] reads them as members of their sessions.
// The API, the stored format and the manual call remnants "archived facts"; a block is a [pb.ArchivedFacts].
//
// The package does not decide what a node keeps; package recorded does. See DESIGN.md.
package remnants

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// An archived node has a virtual position: this bit, the position of its block, and its index there.
const (
	archivedBit = 1 << 62
	indexBits   = 12
)

// IsArchived reports whether a position is that of a node in a block.
func IsArchived(at graph.Position) bool { return at&archivedBit != 0 }

// StoredAt returns the position of the block that has an archived node, and any other position as it is.
func StoredAt(at graph.Position) graph.Position {
	if !IsArchived(at) {
		return at
	}
	return (at &^ archivedBit) >> indexBits
}

// Keys returns the lookup keys of an archived node that follow from its fields, and so are not stored.
type Keys func(*pb.Node) [][]byte

// Terms are stored, so their encoding must not change. Those below timeTerms are hashes. The others sort the blocks by the
// arrival of their scores and spans, latest first, in steps of 2^32 ns.
const (
	timeTerms = 1 << 31
	spanTerms = 1 << 30
	timeMask  = spanTerms - 1
)

// keyTerm depends on the first four bytes, so it also serves a lookup by prefix.
func keyTerm(key []byte) uint32 { return binary.BigEndian.Uint32(key) &^ timeTerms }

func idTerm(id string) uint32 { return keyTerm(stored.PlainKey("id", id)) }

// edgeTerm finds the blocks that have edges of a node that is stored elsewhere.
func edgeTerm(id string) uint32 { return keyTerm(stored.PlainKey("edge", id)) }

func hasTimeTerms(t pb.NodeType) bool { return t == stored.ScoreType || t == stored.SpanType }

func timeTerm(t pb.NodeType, at int64) uint32 {
	term := timeTerms | uint32(timeMask-min(max(at, 0)>>32, timeMask))
	if t == stored.SpanType {
		term |= spanTerms
	}
	return term
}

// The data of a block is its format, the position of its session as a varint, and its records as a Zstandard frame.
const format = 1

var (
	encoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBetterCompression), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(maxBlockBytes))
	})
	decoder = sync.OnceValues(func() (*zstd.Decoder, error) { return zstd.NewReader(nil) })
)

func encode(session graph.Position, records *pb.ExportResponse) ([]byte, error) {
	e, err := encoder()
	if err != nil {
		return nil, err
	}
	return e.EncodeAll(encodeRecords(records), binary.AppendUvarint([]byte{format}, uint64(session))), nil
}

// encodeRecords is [graph.Encode] of the nodes and edges, without reflection.
func encodeRecords(records *pb.ExportResponse) (wire []byte) {
	const nodesField, edgesField = 1, 2
	for _, n := range records.Nodes {
		wire = protowire.AppendBytes(protowire.AppendTag(wire, nodesField, protowire.BytesType), graph.Encode(n))
	}
	for _, e := range records.Edges {
		wire = protowire.AppendBytes(protowire.AppendTag(wire, edgesField, protowire.BytesType), graph.Encode(e))
	}
	return wire
}

// A block is a decoded node of the type ARCHIVED_FACTS.
type block struct {
	at, session graph.Position
	terms       []uint32
	nodes       []*pb.Node
	// ids has the index of each node, and edges the edges by the id of either end.
	ids   map[string]int
	edges map[string][]*pb.Edge
	// keys has the indexes of the nodes by the terms of their lookup keys, the newest first.
	keys map[uint32][]int
	size int
}

func decode(at graph.Position, f *pb.ArchivedFacts, keys Keys) (*block, error) {
	data, known := bytes.CutPrefix(f.GetData(), []byte{format})
	session, size := binary.Uvarint(data)
	if !known || size <= 0 {
		return nil, fmt.Errorf("archived facts at position %d: unknown format: %w", at, store.ErrDamaged)
	}
	d, err := decoder()
	if err != nil {
		return nil, err
	}
	var records pb.ExportResponse
	wire, err := d.DecodeAll(data[size:], nil)
	if err == nil {
		err = proto.Unmarshal(wire, &records)
	}
	if err != nil {
		return nil, fmt.Errorf("archived facts at position %d: %w: %w", at, err, store.ErrDamaged)
	}
	b := &block{
		at: at, session: graph.Position(session), terms: f.Terms, nodes: records.Nodes, size: len(wire),
		ids: map[string]int{}, edges: map[string][]*pb.Edge{}, keys: map[uint32][]int{},
	}
	for i, n := range slices.Backward(b.nodes) {
		setIDs(n, n.Id, f.SessionId)
		n.Recording.Keys = allKeys(n, keys)
		b.ids[n.Id] = i
		for _, key := range n.Recording.Keys {
			b.keys[keyTerm(key)] = append(b.keys[keyTerm(key)], i)
		}
	}
	for _, e := range records.Edges {
		b.edges[e.FromNodeId] = append(b.edges[e.FromNodeId], e)
		if e.ToNodeId != e.FromNodeId {
			b.edges[e.ToNodeId] = append(b.edges[e.ToNodeId], e)
		}
	}
	return b, nil
}

func allKeys(n *pb.Node, implied Keys) [][]byte {
	keys, _ := graph.LookupKeys(n)
	return append(keys, implied(n)...)
}

// setIDs sets the fields that only repeat the id of a node or of its session.
func setIDs(n *pb.Node, id, sessionID string) {
	n.SessionId = sessionID
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		d.Prompt.Id = id
		d.Prompt.SessionId = sessionID
	case *pb.Node_Response:
		d.Response.Id = id
	case *pb.Node_ToolInvocation:
		d.ToolInvocation.Id = id
	}
}

func (b *block) position(index int) graph.Position {
	return archivedBit | b.at<<indexBits | graph.Position(index)
}

func (b *block) record(index int) (graph.NodeRecord, bool, error) {
	wire, err := graph.Marshal(b.nodes[index])
	return graph.NodeRecord{Position: b.position(index), Session: b.session, Ordinal: graph.Untold, Wire: wire}, err == nil, err
}

// Expand returns the session of a block and its nodes. The block may have been removed from the graph.
func (v *View) Expand(of *store.NodeVersion) (session graph.Position, nodes []*store.NodeVersion, err error) {
	n, err := of.Node()
	if err != nil {
		return 0, nil, err
	}
	b, err := v.block(of.Position) // keeps it for the readers of its nodes
	if b == nil && err == nil {
		b, err = decode(of.Position, n.GetRecording().GetArchivedFacts(), v.keys)
	}
	if err != nil {
		return 0, nil, err
	}
	for i, n := range b.nodes {
		rec, _, err := b.record(i)
		if err != nil {
			return 0, nil, err
		}
		nodes = append(nodes, &store.NodeVersion{NodeRecord: rec, Type: n.Type})
	}
	return b.session, nodes, nil
}
