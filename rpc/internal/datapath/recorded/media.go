package recorded

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// MediaKey finds the last piece of each copy of a file. That piece is written last, so a copy that has it is complete.
func MediaKey(id string) []byte { return stored.PlainKey("media", id) }

// AudioKey finds the responses whose spoken reply has a provider's id.
func AudioKey(id string) []byte { return stored.PlainKey("audio", id) }

// PieceKey finds a piece in every session, because a merge or an import changes the session of a node.
func PieceKey(id string, index uint32) []byte {
	return stored.PlainKey("media piece", id, strconv.Itoa(int(index)))
}

// TraceMediaKey finds the files of a trace. It begins with the mark of the trace, like [TraceSpansKey].
func TraceMediaKey(traceID string) []byte {
	return slices.Concat(TraceMark(traceID), stored.PlainKey("media of", traceID)[:graph.LookupKeyBytes-MarkBytes])
}

// maxMediaCopies is how many of the newest copies of a file are searched for one in a given session.
const maxMediaCopies = 64

// FindPiece returns the node with a lookup key in a session, or nil. It does not decode the nodes of other sessions.
func FindPiece(v graph.View, key []byte, session graph.Position) (*pb.Node, error) {
	seen := 0
	for at, err := range v.Lookup(0, key) {
		if err != nil || seen == maxMediaCopies {
			return nil, err
		}
		seen++
		if rec, found, err := v.NodeAt(at); err != nil || found && rec.Session == session {
			n, err := stored.Decode(rec, found, err)
			return n.Node, err
		}
	}
	return nil, nil
}

// ReadMedia returns the newest complete copy of a file.
func ReadMedia(v graph.View, id string) (*pb.Media, error) {
copies:
	for last, err := range stored.Lookup(v, MediaKey(id)) {
		if err != nil {
			return nil, err
		}
		piece := last.GetRecording().GetMedia()
		m := &pb.Media{MediaId: id, ContentType: piece.GetContentType(), CreatedAt: last.CreatedAt}
		for i := range piece.GetIndex() {
			n, err := FindPiece(v, PieceKey(id, i), last.Record.Session)
			if err != nil {
				return nil, err
			}
			if n == nil || len(m.Data) > graph.MaxCallBytes {
				continue copies
			}
			m.Data = append(m.Data, n.GetRecording().GetMedia().GetData()...)
		}
		m.Data = append(m.Data, piece.GetData()...)
		m.Size = int64(len(m.Data))
		return m, nil
	}
	return nil, stored.NotFound("media", "Media", id)
}

// Uploads returns the uploaded files of a view, for [message.Part.Read] and [message.Part.Inline].
func Uploads(v graph.View) message.Uploads {
	return func(id string) (string, []byte, error) {
		m, err := ReadMedia(v, id)
		if errors.Is(err, graph.NotFound) {
			return "", nil, fmt.Errorf("upload %s: %w", id, message.ErrNoFile)
		}
		return m.GetContentType(), m.GetData(), err
	}
}

// StoredPiece returns the node in which the session has a piece of a file, or "".
func StoredPiece(d *txn.Draft, session *txn.Session, id string, index uint32) (nodeID string) {
	if session.Position == 0 {
		return ""
	}
	n, err := FindPiece(d.Snap.Graph, PieceKey(id, index), session.Position)
	d.OK(err)
	return n.GetId()
}

// PutItemMedia plans a dataset item's copy of a file. That copy is outside any session.
func PutItemMedia(d *txn.Draft, m *pb.Media, itemID string) {
	for i, n := range MediaPieces(m, "") {
		if key := stored.PlainKey("media of item", m.MediaId, itemID, strconv.Itoa(i)); d.Newest(key) == nil {
			stored.AddKey(n, key)
			n.Recording.Origin = &pb.Origin{SourceIds: []string{stored.ItemNodeID(itemID)}}
			d.Put(n, "").Continued = false
		}
	}
}

const mediaPieceBytes = 512 << 10

// MediaPieces returns the nodes of a new copy of a file. Even an empty file has one node.
func MediaPieces(m *pb.Media, traceID string) (pieces []*pb.Node) {
	count := uint32(max(0, len(m.Data)-1)/mediaPieceBytes + 1) // #nosec G115 -- a request is bounded
	for i := range count {
		rest := m.Data[i*mediaPieceBytes:]
		piece := &pb.MediaPiece{
			MediaId: m.MediaId, ContentType: m.ContentType, Index: i, Count: count, Data: rest[:min(len(rest), mediaPieceBytes)], TraceId: traceID,
		}
		recording := &pb.Recording{Kind: &pb.Recording_Media{Media: piece}, Keys: [][]byte{PieceKey(m.MediaId, i)}}
		pieces = append(pieces, &pb.Node{Id: txn.NewID(), Type: stored.MediaType, Recording: recording})
	}
	stored.AddKey(pieces[count-1], MediaKey(m.MediaId))
	return pieces
}
