package record

import (
	"cmp"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// sharedAsidesPrefix and a date are the key of the session for the asides that have no other session.
const sharedAsidesPrefix = "memory-graph-asides-"

// asideKeyLevel is the feature level from which an aside is linked to the response that it is about, and is erased with it.
const asideKeyLevel = 9

// locateAside is [planner.locate] for a call that the server makes about a session. A closed session gets no successor.
func locateAside(d *txn.Draft, c *request.Prepared) (*txn.Session, *dedup.Report, error) {
	session := d.Session(c.SessionID)
	if session == nil || !session.Guarded {
		return nil, nil, cmp.Or(d.Err, stored.NotFound("session", "Session", c.SessionID))
	}
	return session, &dedup.Report{Known: d.Newest(recorded.CallKey(c.CallID, 0))}, nil
}

// planClientAside plans an aside without messages.
func planClientAside(d *txn.Draft, c *request.Prepared, result *Result) error {
	report := &dedup.Report{Known: d.Newest(recorded.CallKey(c.CallID, 0))}
	if report.Known != nil {
		result.describe(report.Known, report)
		return nil
	}
	about, err := targetOfAside(d, c.About)
	if err != nil {
		return err
	}
	session, err := sessionOfAside(d, about)
	if err != nil {
		return err
	}
	w := &callWriter{
		draft:   d,
		session: session,
		report:  report,
		notes:   &result.Notes,
		plugins: screening.For(d, &result.Notes),
		tools:   toolcalls.NewWriter(d, &result.Notes),
	}
	first := len(d.Steps)
	response := w.putAside(c)
	if d.Err != nil {
		return d.Err
	}
	if about.GetResponse() != nil && d.Snap.System().FeatureLevel >= asideKeyLevel {
		stored.AddKey(response, recorded.AsideKey(about.Id))
	}
	w.storeOtherModels(response, c)
	keepUpdatedAt(d.Steps[first:])
	result.describe(response, report)
	return nil
}

// keepUpdatedAt keeps the writes of an aside from restarting the retention of its session. An aside only adds nodes outside
// the conversation, so it need not move the updated_at that guards other plans.
func keepUpdatedAt(steps []*txn.Step) {
	for _, step := range steps {
		step.KeepsUpdatedAt = true
	}
}

// putAside plans the response of an aside without messages, and returns it unless the draft has failed.
func (w *callWriter) putAside(c *request.Prepared) *pb.Node {
	response := w.draft.Node(w.respond(c, nil))
	if w.draft.Err != nil {
		return nil
	}
	response.Recording.Call.Aside = true
	response.Recording.Call.Labels = c.Labels.Stored() // even if a plugin has refused its texts
	return response
}

// targetOfAside returns the record with an id, or nil.
func targetOfAside(d *txn.Draft, id string) (*pb.Node, error) {
	if id == "" {
		return nil, nil
	}
	n, err := recorded.FindNode(d.Snap.Graph, id)
	if errors.Is(err, graph.NotFound) { // a trace without a call
		n, err = stored.First(recorded.Trace{View: d.Snap.Graph, ID: id}.Spans(""))
	}
	d.OK(err)
	return n, d.Err
}

// sessionOfAside returns the session of a record if that session is writable, and otherwise the day's shared session.
func sessionOfAside(d *txn.Draft, about *pb.Node) (*txn.Session, error) {
	if about != nil {
		if s := d.Session(cmp.Or(about.SessionId, about.GetSession().GetId())); s != nil && s.Guarded {
			return s, nil
		}
	}
	shared := request.Prepare(d, &request.Call{SessionKey: sharedAsidesPrefix + routing.DateOf(d.Snap.Now)})
	if s := routing.ByKey(d, shared.SessionKeys); s != nil && s.Guarded {
		return s, nil
	}
	return routing.Create(d, shared, nil)
}
