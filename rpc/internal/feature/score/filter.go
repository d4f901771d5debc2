package score

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// A filter is a request with its targets looked up in one snapshot. The caller closes it.
type filter struct {
	selection.Read
	// view is the graph of the scope, with the remnants of archived sessions.
	view     *remnants.View
	req      *pb.ListScoresRequest
	selected *selection.Selection
	// session is the session that a score must be in, or 0 for any. keys are the lookup keys that a score must have,
	// the most selective first.
	session graph.Position
	keys    [][]byte
	// ofTrace has the scores of the selected trace and of its calls, oldest first.
	ofTrace []graph.Position
	// traceAnswer caches the id of the last response of each trace.
	traceAnswer map[string]string
	// omitted is a waiting score that the page left out because an archived score has the same id.
	omitted *pb.Score
	// omittedSessions has the warnings about sessions that the selection cannot match.
	omittedSessions []string
	// cursor is zero unless the scores are listed by page token.
	cursor remnants.Cursor
}

func (s *Service) openFilter(ctx context.Context, req *pb.ListScoresRequest) (*filter, error) {
	// This list has always accepted a session_id that is no UUID, so that is read as a key instead of being refused.
	if _, err := graph.CheckSessionID("session_id", req.SessionId); err != nil && req.SessionKey == "" {
		req = proto.CloneOf(req)
		req.SessionKey = req.SessionId
		req.SessionId = ""
	}
	withoutID := proto.CloneOf(req)
	withoutID.SessionId = ""
	selected, err := selection.Of(withoutID)
	if err != nil {
		return nil, err
	}
	selected.SessionID = strings.ToLower(req.SessionId)
	if err := s.Graph.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	read, err := selection.Open(ctx, s.Graph, s.Sessions, selected.Metadata)
	if err != nil {
		return nil, err
	}
	f := &filter{Read: read, req: req, selected: selected, traceAnswer: map[string]string{"": ""}}
	f.view = recorded.WithRemnants(read.State.Graph)
	f.Scope.View = f.view
	err = cmp.Or(f.resolveTargets(), f.resolveTrace(), f.resolveKey(), f.resolveSession())
	if err == nil {
		f.omittedSessions, err = usage.OmittedSessions(ctx, read.State, read.Rows, selected, usage.AllCauses)
	}
	if err != nil {
		read.Close()
		return nil, err
	}
	return f, nil
}

func (f *filter) warnings() []string {
	all := append(f.Scope.Masked.Warnings(), f.omittedSessions...)
	if _, err := graph.CheckSessionID("session_id", f.req.SessionId); err != nil && f.req.SessionId != "" {
		all = append(all, err.Error()+"; to select by a key, use session_key")
	}
	if s := f.omitted; s != nil {
		all = append(all, "new values of archived scores, such as "+s.Id+", are not listed or counted before "+
			"`memory-graph archive restore "+s.AwaitsRestoreOf+"`")
	}
	return all
}

func (f *filter) resolveTargets() error {
	runID, err := resolveRun(f.State.Graph, f.req.RunId)
	if err != nil {
		return err
	}
	response, err := recorded.ResponseOfCall(f.Scope, f.req.CallId)
	call := [2]string{"call", f.req.CallId}
	if response != nil {
		call = [2]string{"response", response.Id}
	}
	for _, target := range [][2]string{{"response", f.req.ResponseId}, call, {"run", runID}} {
		if target[1] != "" {
			f.keys = append(f.keys, recorded.ScoreKey(target[0], target[1]))
		}
	}
	return err
}

func (f *filter) resolveTrace() error {
	id := f.req.TraceId
	if id == "" {
		return nil
	}
	keys := [][]byte{recorded.ScoreKey("trace", id)}
	for n, err := range (recorded.Trace{View: f.view, ID: id}).Responses() {
		if err != nil {
			return err
		}
		if stored.TraceOrTurnID(n.Node) == id { // a call that two traces report counts in the first
			keys = append(keys, recorded.ScoreKey("response", n.Id))
		}
	}
	for _, key := range keys {
		for at, err := range f.Scope.Lookup(0, key) {
			if err != nil {
				return err
			}
			f.ofTrace = append(f.ofTrace, at)
		}
	}
	slices.Sort(f.ofTrace)
	f.ofTrace = slices.Compact(f.ofTrace)
	return nil
}

// resolveKey handles a session key that no session has in its metadata. A plugin may have removed it there, or scores
// may be waiting for the session.
func (f *filter) resolveKey() error {
	key := f.req.SessionKey
	if key == "" || len(f.selected.Metadata) > 1 || f.selected.SessionID != "" {
		return nil
	}
	// If the scope has any session, that session has the key in its metadata, and there is nothing to resolve.
	for _, err := range f.Scope.Walk(graph.Walk{Type: stored.SessionType}) {
		return err
	}
	f.Scope = selection.NewScope(f.view, f.Scope.Masked, nil)
	id, err := routing.SessionOfKey(f.State, key)
	if errors.Is(err, graph.NotFound) {
		f.keys = append(f.keys, recorded.SessionScoresKey(f.State, key))
		return nil
	}
	f.selected.SessionID = id
	return err
}

// resolveSession requires the session with the selected id or, if that does not exist, the scores that wait for it.
func (f *filter) resolveSession() error {
	id := f.selected.SessionID
	if id == "" {
		return nil
	}
	rec, found, err := f.Scope.NodeByID(id)
	if found {
		f.session = rec.Position
	} else {
		f.keys = append(f.keys, recorded.ScoreKey("session", id))
	}
	return err
}

// candidates yields the scores after a cursor, newest first, from the most selective index.
func (f *filter) candidates(after *graph.Place) iter.Seq2[stored.Node, error] {
	if f.req.TraceId != "" {
		return f.byArrival(f.ofTrace, after)
	}
	key := f.lookupKey()
	if key == nil {
		return stored.Walk(f.Scope, graph.Walk{Session: f.session, Type: stored.ScoreType, From: after})
	}
	if f.ordersByTime(key) {
		return f.sortedByTime(key, after)
	}
	return stored.At(f.Scope, func(yield func(graph.Position, error) bool) {
		for at, err := range f.Scope.Lookup(0, key) {
			isOnEarlierPage := err == nil && after != nil && at >= after.Position
			if !isOnEarlierPage && !yield(at, err) {
				return
			}
		}
	})
}

// lookupKey returns the key that finds the candidates, or nil if the trace or the time index does.
func (f *filter) lookupKey() []byte {
	switch {
	case f.req.TraceId != "":
		return nil
	case len(f.keys) > 0:
		return f.keys[0]
	case f.session != 0 || len(f.selected.Metadata) > 0 || f.req.Name == "":
		return nil
	}
	return recorded.ScoreKey("name", f.req.Name)
}

// ordersByTime reports whether the scores with a lookup key are listed by time. Archival and restores change positions, so
// the order of the lookup index serves only for a long list in a tenant without archives.
func (f *filter) ordersByTime(key []byte) bool {
	for range f.State.Archives(f.State.Tenant, 0) {
		return true
	}
	count := 0
	for range f.view.Lookup(0, key) {
		count++
		if count > maxSorted {
			return false
		}
	}
	return true
}

// maxSorted is the most scores with a lookup key that are sorted. For more, it is cheaper to filter the time index.
const maxSorted = 1000

// sortedByTime is candidates for a key whose positions may not be in the order of arrival.
func (f *filter) sortedByTime(key []byte, after *graph.Place) iter.Seq2[stored.Node, error] {
	var positions []graph.Position
	for at, err := range f.view.Lookup(0, key) {
		if err != nil {
			return func(yield func(stored.Node, error) bool) { yield(stored.Node{}, err) }
		}
		if len(positions) == maxSorted {
			return stored.Walk(f.Scope, graph.Walk{Session: f.session, Type: stored.ScoreType, From: after})
		}
		positions = append(positions, at)
	}
	return f.byArrival(positions, after)
}

// byArrival yields the nodes at some positions after a cursor, newest first.
func (f *filter) byArrival(positions []graph.Position, after *graph.Place) iter.Seq2[stored.Node, error] {
	return stored.At(f.view, func(yield func(graph.Position, error) bool) {
		var places []graph.Place
		for _, at := range positions {
			n, err := stored.Decode(f.view.NodeAt(at))
			if err != nil {
				yield(0, err)
				return
			}
			places = append(places, graph.Place{Time: graph.Time(n.Node), Position: at})
		}
		slices.SortFunc(places, txn.ComparePlaces)
		for _, place := range slices.Backward(places) {
			followsCursor := after == nil || txn.ComparePlaces(place, *after) < 0
			if followsCursor && !yield(place.Position, nil) {
				return
			}
		}
	})
}

// accepts reports whether a node is a score that matches. The filters on labels apply to the call that the score is
// about.
func (f *filter) accepts(n stored.Node) (bool, error) {
	if !f.hasFields(n) {
		return false, nil
	}
	ok, err := f.Scope.Contains(n.Record.Session)
	if err != nil || !ok || f.selected.Labels.IsZero() {
		return ok, err
	}
	id, err := f.responseOf(n.Recording.GetScore())
	if err != nil || id == "" {
		return err == nil && !f.selected.Labels.NeedsCall(), err
	}
	response, err := stored.Decode(f.Scope.NodeByID(id))
	return f.selected.Labels.MatchResponse(response.Node), err
}

// hasFields applies the conditions that need no other node.
func (f *filter) hasFields(n stored.Node) bool {
	for _, key := range f.keys {
		if !slices.ContainsFunc(n.Recording.Keys, func(own []byte) bool { return bytes.Equal(own, key) }) {
			return false
		}
	}
	s := n.Recording.GetScore()
	if !f.selected.HasArrival(s.GetUpdatedAt().AsTime().UnixNano()) {
		return false
	}
	if s == nil {
		return false
	}
	matches := func(wanted, value string) bool { return wanted == "" || wanted == value }
	matchesTexts := matches(f.req.Name, s.Name) && matches(f.req.Source, s.Source) && matches(f.req.SpanId, s.SpanId)
	inSession := f.session == 0 || f.session == n.Record.Session
	return matchesTexts && f.selected.Time.Contains(s.GetTimestamp().AsTime().UnixNano()) && inSession
}

// responseOf returns the id of the response that a score is about, which for a trace is its answer, or "".
func (f *filter) responseOf(s *pb.StoredScore) (string, error) {
	if _, known := f.traceAnswer[s.TraceId]; !known && s.ResponseId == "" {
		answer, err := recorded.Trace{View: f.view, ID: s.TraceId}.Answer()
		if err != nil {
			return "", err
		}
		f.traceAnswer[s.TraceId] = answer.GetId()
	}
	return cmp.Or(s.ResponseId, f.traceAnswer[s.TraceId]), nil
}
