package record

// This file keeps the files that spans refer to. Each session has its own copy, so a file lasts until the last of them is
// erased. A file that precedes its trace gets a session without a key, which the trace's first span takes over.

import (
	"cmp"
	"encoding/base64"
	"strconv"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const mediaPieceBytes = 512 << 10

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
		return p.plan(), p.Err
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
	p.current = cmp.Or(p.session(p.newest(recorded.SpanKey(to.TraceId, to.SpanId)).GetSessionId()), p.sessionOfTrace(inTrace(to.TraceId)))
	if p.current == nil {
		err = cmp.Or(p.checkErasedTrace(to.TraceId, time.Time{}), p.createSession(&call{Call: &Call{}}, nil))
	}
	if err == nil && binary {
		err = cmp.Or(p.snap.RefuseUnscreened(p.Node(p.current.ID).GetSession(), "binary data"))
	}
	if err != nil {
		return err
	}
	pieces := mediaPieces(m, to.TraceId)
	stored.AddKey(pieces[0], recorded.TraceMediaKey(to.TraceId))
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
			stored.AddKey(n, key)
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
	n, err := recorded.FindPiece(p.snap.Graph, recorded.PieceKey(id, index), p.current.position)
	p.OK(err)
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
		recording := &pb.Recording{Kind: &pb.Recording_Media{Media: piece}, Keys: [][]byte{recorded.PieceKey(m.MediaId, i)}}
		pieces = append(pieces, &pb.Node{Id: txn.NewID(), Type: stored.MediaType, Recording: recording})
	}
	stored.AddKey(pieces[count-1], recorded.MediaKey(m.MediaId))
	return pieces
}
