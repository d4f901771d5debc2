package importer

// This file records chats as calls. For each batch it asks what the server has, and sends what is new and may be stored.

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
)

// batchChats and batchBytes bound the chats that are looked up together.
const (
	batchChats = 250
	batchBytes = 4 << 20
)

type sourcedGraph struct {
	Graph
	source string
}

func (g sourcedGraph) problem(format string, args ...any) Problem {
	return Problem{Source: g.source, Where: g.Where, Reason: fmt.Sprintf(format, args...)}
}

// isLog reports whether the chat was read from logged requests, which are sent as they were logged.
func (g Graph) isLog() bool { return g.events != nil }

// A chatRecorder sends the chats of all files.
type chatRecorder struct {
	ctx context.Context
	run *importRun

	// queue has the chats that await their lookup. bytes is their size, and queuedIDs has their conversation ids.
	queue     []sourcedGraph
	bytes     int
	queuedIDs map[string]bool
	// keys has the session keys of this import. It takes the place of the lookup if there is no server.
	keys records.IDSet
	// users are added to the sessions of earlier releases at the end of a batch.
	users []*pb.ImportSessionUser
	notes chatNotes
}

func (r *chatRecorder) add(g sourcedGraph) error {
	// A lookup must see the earlier chats with the same id, because they decide its key.
	recurs := r.run.stored != nil && !g.isLog() && r.queuedIDs[g.chat.ID]
	if recurs || len(r.queue) >= batchChats || r.bytes >= batchBytes {
		if err := r.flush(); err != nil {
			return err
		}
	}
	if r.queuedIDs == nil {
		r.queuedIDs = map[string]bool{}
	}
	r.queuedIDs[g.chat.ID] = g.chat.ID != ""
	r.queue = append(r.queue, g)
	for _, t := range g.chat.Turns {
		r.bytes += t.Size() + turnBytes
	}
	for _, e := range g.events {
		r.bytes += eventSize(e)
	}
	return nil
}

// turnBytes is about what a message takes in memory beside its texts.
const turnBytes = 512

func (r *chatRecorder) flush() error {
	queue := r.queue
	r.queue = nil
	r.bytes = 0
	clear(r.queuedIDs)
	found, err := lookUp(r.run.stored, queue)
	if err != nil {
		return err
	}
	var events []records.Event
	for i, g := range queue {
		if !g.isLog() || found[i].hasSessions() { // a log continues in the form in which it is stored
			events = append(events, r.newEvents(g, found[i])...)
		} else if err := r.run.recorder.add(g.Graph, g.source); err != nil {
			return err
		}
	}
	if err := r.send(events); err != nil {
		return err
	}
	return r.sendUsers()
}

// newEvents returns the events of a chat that must be sent. It counts those that are stored, and reports the others.
func (r *chatRecorder) newEvents(g sourcedGraph, found storedConversation) []records.Event {
	removed := removalOf(found.ImportConversationResult, r.run.options.follows)
	removed.hideInputs(g.chat)
	c := r.translate(g, found)
	r.leaveEarlierChat(c, found.chats)
	r.leaveStoredCalls(c)
	r.markIfExternal(c)
	var events []records.Event
	for _, a := range c.answers {
		a.Source = g.source
		if a.isStored {
			count := r.run.counter.addEvent(a.Event)
			r.run.summary.Unchanged += count
		} else if !a.isRefused {
			events = append(events, a.Event)
		}
	}
	events = r.withoutRemoved(g, events, removed)
	events = r.withoutExpired(g, events, found.ImportConversationResult)
	conversation.DateInOrder(events, time.Now())
	return events
}

// send sends events in batches, and counts and reports what became of them.
func (r *chatRecorder) send(events []records.Event) error {
	for len(events) > 0 {
		n, size := nextBatch(events)
		if size > maxEventBytes {
			r.run.problem(tooLarge(events[0], events[0].Source, size))
		} else if err := r.sendBatch(events[:n]); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}

func (r *chatRecorder) sendBatch(events []records.Event) error {
	reply, err := r.deliver(events)
	if err != nil {
		return err
	}
	refusals := map[int]*pb.ImportWarning{}
	for _, w := range reply.Traffic.GetWarnings() {
		i := int(w.GetCall())
		if i < 0 || i >= len(events) {
			continue
		}
		if w.Refused {
			refusals[i] = w
		}
		p := Problem{Source: events[i].Source, Where: events[i].Where, Reason: w.Message}
		if r.run.recorder.reported.Add(p.String()) { // each answer has the position of its chat
			r.run.recorder.report(p, w)
		}
	}
	var accepted int64
	for i, e := range events {
		switch w := refusals[i]; {
		case w == nil:
			accepted += r.run.counter.addEvent(e)
			r.run.summary.Updated += countIf(e.Answer.Completes)
		case !isErased(w):
			r.run.counter.addEvent(e)
		}
	}
	if !r.run.options.DryRun {
		created := reply.NodesCreated + reply.EdgesCreated
		r.run.summary.Created += created
		r.run.summary.Unchanged += max(0, accepted-created)
	}
	for _, id := range reply.Traffic.GetSessionIds() {
		r.run.recorder.session(id)
	}
	return nil
}

// deliver returns the server's reply to some events. In a dry run, it has the refusals that need no stored data, and the
// session keys in place of ids.
func (r *chatRecorder) deliver(events []records.Event) (*pb.ImportResponse, error) {
	traffic := &pb.ImportTraffic{}
	for _, e := range events {
		traffic.Answers = append(traffic.Answers, e.Answer)
	}
	if !r.run.options.DryRun {
		req := &pb.ImportRequest{Traffic: traffic, WithoutPlugins: r.run.options.WithoutPlugins}
		return records.SendOne(r.ctx, r.run.recorder.client, req)
	}
	result := &pb.ImportTrafficResult{}
	for i, e := range events {
		result.SessionIds = append(result.SessionIds, e.ChatCall().SessionKey)
		if err := validate(e); err != nil {
			call := int32(i) // #nosec G115 -- at most maxBatchEvents
			result.Warnings = append(result.Warnings, &pb.ImportWarning{Message: err.Error(), Call: &call, Refused: true})
		}
	}
	result.SessionIds = slices.Compact(result.SessionIds)
	return &pb.ImportResponse{Traffic: result}, nil
}

func validate(e records.Event) error {
	call, err := request.FromAnswer(e.Answer)
	if err != nil {
		return err
	}
	return call.Validate(time.Now())
}
