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
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Limits of a list.
const (
	defaultLimit, maxLimit = 100, 1000
	// A page ends when it has read maxPageRows scores, however few matched.
	maxPageRows = 100_000
)

// OfTrace returns the scores of a trace and of its spans, including those that wait.
func OfTrace(v stored.View, id string) ([]*pb.StoredScore, error) { return under(v, "trace", id) }

// OfResponse returns the scores of a response, its call id and its span.
func OfResponse(v stored.View, id string) ([]*pb.StoredScore, error) { return under(v, "response", id) }

// OfRun returns the scores whose target is a dataset run.
func OfRun(v stored.View, id string) ([]*pb.StoredScore, error) { return under(v, "run", id) }

func under(v stored.View, field, value string) (all []*pb.StoredScore, err error) {
	for n, err := range stored.Lookup(v, record.ScoreKey(field, value)) {
		if err != nil {
			return nil, err
		}
		if s := n.Recording.GetScore(); s != nil {
			all = append(all, s)
		}
	}
	return all, nil
}

// Get returns a score.
func (s *Service) Get(ctx context.Context, req *pb.ScoreRequest) (*pb.Score, error) {
	if err := checkID(req.Id); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	p := record.NewScorePlanner(nil, st)
	versions := p.Versions(req.Id)
	if _, err := p.Plan(); err != nil || len(versions) == 0 {
		return nil, cmp.Or(err, notFound(req.Id))
	}
	return presentWithKey(st.Graph, versions[0])
}

// presentWithKey is present, and adds the session key to the score of a session.
func presentWithKey(v graph.View, n *pb.Node) (*pb.Score, error) {
	shown := present(n)
	if n.SessionId == "" || shown.ResponseId+shown.TraceId != "" {
		return shown, nil
	}
	session, err := stored.Decode(v.NodeByID(n.SessionId))
	shown.SessionKey = session.GetSession().GetMetadata()[stored.SessionKeyMetadata]
	return shown, err
}

// List returns a page of scores.
func (s *Service) List(ctx context.Context, req *pb.ListScoresRequest) (*pb.ListScoresResponse, error) {
	if err := checkRange(req.Limit, req.After, req.Before); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	f := &filter{ListScoresRequest: req}
	// A token stays valid with other times, because a caller may count them back from now.
	selection := proto.CloneOf(req)
	selection.Limit, selection.PageToken, selection.After, selection.Before = 0, "", nil, nil
	pages := st.PageTokens(selection)
	last, err := pages.Cursor(req.PageToken)
	if err = cmp.Or(err, f.resolve(st)); err != nil {
		return nil, err
	}
	reply, budget, rows := &pb.ListScoresResponse{}, txn.NewPageBudget(ctx, true), 0
	for n, err := range f.candidates(st.Graph, last) {
		var shown *pb.Score
		full := rows == maxPageRows
		if err == nil && f.accepts(n) {
			shown, err = presentWithKey(st.Graph, n.Node)
			full = full || len(reply.Scores) == cmp.Or(int(req.Limit), defaultLimit)
		}
		if err == nil && shown != nil && !full {
			full, err = budget.Add(shown)
		}
		if err != nil {
			return nil, err
		}
		if full {
			reply.NextPageToken = pages.Token(last)
			break
		}
		if shown != nil {
			reply.Scores = append(reply.Scores, shown)
		}
		last, rows = &graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position}, rows+1
	}
	return reply, nil
}

func checkRange(limit int32, after, before *timestamppb.Timestamp) error {
	if limit < 0 || limit > maxLimit {
		return graph.Invalidf("limit", "must be 0 to %d, got %d", maxLimit, limit)
	}
	return cmp.Or(graph.CheckTime("after", after), graph.CheckTime("before", before))
}

func inRange(s *pb.StoredScore, after, before *timestamppb.Timestamp) bool {
	at := s.GetTimestamp().AsTime()
	return (after == nil || !at.Before(after.AsTime())) && (before == nil || at.Before(before.AsTime()))
}

// A filter is a request with its targets looked up.
type filter struct {
	*pb.ListScoresRequest
	// A score must be in each of the sessions, and have each of the lookup keys. The most selective key is first.
	sessions []graph.Position
	keys     [][]byte
}

func (f *filter) resolve(st *txn.Snapshot) error {
	response, err := record.ResponseOfCall(st.Graph, f.CallId)
	if err != nil {
		return err
	}
	call := [2]string{"call", f.CallId}
	if response != nil {
		call = [2]string{"response", response.Id}
	}
	for _, target := range [][2]string{{"response", f.ResponseId}, call, {"trace", f.TraceId}, {"run", f.RunId}} {
		if target[1] != "" {
			f.keys = append(f.keys, record.ScoreKey(target[0], target[1]))
		}
	}
	if f.SessionKey != "" {
		id, err := record.SessionOfKey(st, f.SessionKey)
		if err == nil || errors.Is(err, graph.NotFound) {
			err = f.addSession(st.Graph, id, record.SessionScoresKey(st, f.SessionKey))
		}
		if err != nil {
			return err
		}
	}
	if id := strings.ToLower(f.SessionId); id != "" {
		return f.addSession(st.Graph, id, record.ScoreKey("session", id))
	}
	return nil
}

// addSession requires a session or, if that does not exist, the key of the scores that wait for it.
func (f *filter) addSession(v graph.View, id string, waiting []byte) error {
	rec, found, err := v.NodeByID(id)
	if found {
		f.sessions = append(f.sessions, rec.Position)
	} else {
		f.keys = append(f.keys, waiting)
	}
	return err
}

// candidates yields the scores after a cursor, newest first, from the most selective index.
func (f *filter) candidates(v stored.View, after *graph.Place) iter.Seq2[stored.Node, error] {
	key := record.ScoreKey("name", f.Name)
	if len(f.keys) > 0 {
		key = f.keys[0]
	} else if len(f.sessions) > 0 || f.Name == "" {
		return stored.Walk(v, graph.Walk{Session: cmp.Or(f.sessions...), Type: stored.ScoreType, From: after})
	}
	return stored.At(v, func(yield func(graph.Position, error) bool) {
		for at, err := range v.Lookup(0, key) {
			if (err != nil || after == nil || at < after.Position) && !yield(at, err) {
				return
			}
		}
	})
}

func (f *filter) accepts(n stored.Node) bool {
	for _, key := range f.keys {
		if !slices.ContainsFunc(n.Recording.Keys, func(own []byte) bool { return bytes.Equal(own, key) }) {
			return false
		}
	}
	s, matches := n.Recording.GetScore(), func(wanted, value string) bool { return wanted == "" || wanted == value }
	return s != nil && matches(f.Name, s.Name) && matches(f.Source, s.Source) && matches(f.SpanId, s.SpanId) &&
		inRange(s, f.After, f.Before) && !slices.ContainsFunc(f.sessions, func(at graph.Position) bool { return at != n.Record.Session })
}
