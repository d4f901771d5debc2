package record

// This file keeps the files that spans refer to. Each session has its own copy, so a file lasts until the last of them is
// erased. A file that precedes its trace gets a session without a key, which the trace's first span takes over.

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const mediaPieceBytes = 512 << 10

// mediaKey finds the last piece of each copy of a file. That is written last, so the copy is complete.
func mediaKey(id string) []byte { return stored.PlainKey("media", id) }

// pieceKey finds a piece in every session, because a merge or an import changes the session of a node.
func pieceKey(id string, index uint32) []byte {
	return stored.PlainKey("media piece", id, strconv.Itoa(int(index)))
}

// traceMediaKey begins with the mark of the trace, like [spansKey].
func traceMediaKey(traceID string) []byte {
	return slices.Concat(TraceMark(traceID), stored.PlainKey("media of", traceID)[:graph.LookupKeyBytes-MarkBytes])
}

// maxMediaCopies is how many of the newest copies of a file are searched for one in a given session.
const maxMediaCopies = 64

// findPiece returns the node with a lookup key in a session, or nil. It decodes no other.
func findPiece(v stored.View, key []byte, session graph.Position) (*pb.Node, error) {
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
func ReadMedia(v stored.View, id string) (*pb.Media, error) {
copies:
	for last, err := range stored.Lookup(v, mediaKey(id)) {
		if err != nil {
			return nil, err
		}
		piece := last.GetRecording().GetMedia()
		m := &pb.Media{MediaId: id, ContentType: piece.GetContentType(), CreatedAt: last.CreatedAt}
		for i := range piece.GetIndex() {
			n, err := findPiece(v, pieceKey(id, i), last.Record.Session)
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

// PutMedia stores a file for the trace or the dataset item that a request names, and updates m to what plugins left of it.
func PutMedia(t *txn.Txn, m *pb.Media, to *pb.PutMediaRequest) error {
	v := validator{}
	v.name("trace_id", to.TraceId)
	v.name("span_id", to.SpanId)
	v.name("dataset_item_id", to.DatasetItemId)
	if v.err != nil {
		return v.err
	}
	binary, err := screenMedia(t, m)
	if err != nil {
		return err
	}
	_, err = t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		p := newPlanner(t, snap)
		if to.TraceId == "" {
			p.putItemMedia(m, to.DatasetItemId)
		} else if err := p.putTraceMedia(m, to, binary); err != nil {
			return nil, err
		}
		return p.plan(), p.err
	})
	return err
}

// screenMedia passes a text file to the plugins, like one within a message.
func screenMedia(t *txn.Txn, m *pb.Media) (binary bool, err error) {
	if !t.HasPlugins() {
		return true, nil
	}
	owner := &pb.Node{Id: txn.NewID(), SessionId: txn.NewID()}
	file := message.JSONText([]any{"data:" + m.ContentType + ";base64," + base64.StdEncoding.EncodeToString(m.Data)})
	binary = message.EditEmbedded(&file, func(text *string) {
		refusal, failure := t.ScreenText(owner, string(message.File), text)
		err = cmp.Or(err, failure, refusal)
	})
	if err == nil {
		m.Data, err = base64.StdEncoding.DecodeString(strings.TrimSuffix(file[strings.LastIndexByte(file, ',')+1:], `"]`))
	}
	return binary, err
}

func (p *planner) putTraceMedia(m *pb.Media, to *pb.PutMediaRequest, binary bool) (err error) {
	p.current = cmp.Or(p.session(p.newest(keptKey(to.TraceId, to.SpanId)).GetSessionId()), p.sessionOfTrace(inTrace(to.TraceId)))
	if p.current == nil {
		err = cmp.Or(p.checkErasedTrace(to.TraceId, time.Time{}), p.createSession(&call{Call: &Call{}}, nil))
	}
	if err == nil && binary {
		err = cmp.Or(p.snap.RefuseUnscreened(p.node(p.current.ID).GetSession(), "binary data"))
	}
	if err != nil {
		return err
	}
	pieces := mediaPieces(m, to.TraceId)
	addKey(pieces[0], traceMediaKey(to.TraceId))
	for i, n := range pieces {
		n.SessionId = p.current.ID
		if p.storedPiece(m.MediaId, n.Recording.GetMedia().Index) == "" {
			p.put(n, "").Continued = i == 0
		}
	}
	return nil
}

// putItemMedia plans the copy of a dataset item, which is outside any session.
func (p *planner) putItemMedia(m *pb.Media, itemID string) {
	for i, n := range mediaPieces(m, "") {
		if key := stored.PlainKey("media of item", m.MediaId, itemID, strconv.Itoa(i)); p.newest(key) == nil {
			addKey(n, key)
			n.Recording.Origin = &pb.Origin{SourceIds: []string{stored.ItemNodeID(itemID)}}
			p.put(n, "").Continued = false
		}
	}
}

// storedPiece returns the node in which the current session has a piece of a file, or "".
func (p *planner) storedPiece(id string, index uint32) (nodeID string) {
	if p.current.position == 0 {
		return ""
	}
	n, err := findPiece(p.snap.Graph, pieceKey(id, index), p.current.position)
	p.ok(err)
	return n.GetId()
}

// mediaPieces returns the nodes of a new copy of a file, at least one.
func mediaPieces(m *pb.Media, traceID string) (pieces []*pb.Node) {
	count := uint32(max(0, len(m.Data)-1)/mediaPieceBytes + 1) // #nosec G115 -- a request is bounded
	for i := range count {
		rest := m.Data[i*mediaPieceBytes:]
		piece := &pb.MediaPiece{
			MediaId: m.MediaId, ContentType: m.ContentType, Index: i, Count: count, Data: rest[:min(len(rest), mediaPieceBytes)], TraceId: traceID,
		}
		recording := &pb.Recording{Kind: &pb.Recording_Media{Media: piece}, Keys: [][]byte{pieceKey(m.MediaId, i)}}
		pieces = append(pieces, &pb.Node{Id: txn.NewID(), Type: stored.MediaType, Recording: recording})
	}
	addKey(pieces[count-1], mediaKey(m.MediaId))
	return pieces
}
