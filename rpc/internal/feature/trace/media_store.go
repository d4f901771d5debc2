package trace

// This file keeps the files that spans refer to. Each session has its own copy, so a file lasts until the last of those
// sessions is erased. A file that precedes its trace gets a session without a key, which the trace's first span takes
// over.

import (
	"cmp"
	"encoding/base64"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// putMedia stores a file for the trace or the dataset item that a request names, and replaces m.Data with the content
// as plugins changed it.
func putMedia(t *txn.Txn, m *pb.Media, to *pb.PutMediaRequest) error {
	v := request.Validator{}
	v.Name("trace_id", to.TraceId)
	v.Name("span_id", to.SpanId)
	v.Name("dataset_item_id", to.DatasetItemId)
	if v.Err != nil {
		return v.Err
	}
	binary, err := screenMedia(t, m)
	if err != nil {
		return err
	}
	_, err = t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		d := txn.NewDraft(t, snap)
		if to.TraceId == "" {
			recorded.PutItemMedia(d, m, to.DatasetItemId)
		} else if err := putTraceMedia(d, m, to, binary); err != nil {
			return nil, err
		}
		return d.Plan(), d.Err
	})
	return err
}

// screenMedia passes a text file to the plugins, in the same way as a file that is embedded in a message. binary is
// true if the plugins did not see the content.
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

func putTraceMedia(d *txn.Draft, m *pb.Media, to *pb.PutMediaRequest, binary bool) (err error) {
	span := d.Newest(recorded.SpanKey(to.TraceId, to.SpanId))
	session := cmp.Or(d.Session(span.GetSessionId()), routing.OfTrace(d, request.InTrace(to.TraceId)))
	if session == nil {
		if err := erased.CheckTrace(d, to.TraceId, time.Time{}); err != nil {
			return err
		}
		session, err = routing.Create(d, &request.Prepared{Call: &request.Call{}}, nil)
		if err != nil {
			return err
		}
	}
	if binary {
		if err := cmp.Or(d.Snap.RefuseUnscreened(d.Node(session.ID).GetSession(), "binary data")); err != nil {
			return err
		}
	}
	pieces := recorded.MediaPieces(m, to.TraceId)
	stored.AddKey(pieces[0], recorded.TraceMediaKey(to.TraceId))
	for i, n := range pieces {
		n.SessionId = session.ID
		if recorded.StoredPiece(d, session, m.MediaId, n.Recording.GetMedia().Index) == "" {
			d.Put(n, "").Continued = i == 0
		}
	}
	return nil
}
