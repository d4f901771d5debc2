package rpc

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxExportKeys bounds session_keys, each of which is compared with every session.
const maxExportKeys = 100

// An exportFilter is the selection of an export.
type exportFilter struct {
	ids, sessionKeys []string
	since            *timestamppb.Timestamp
	// key and value are the subject, if key is not empty.
	key, value string

	view    graph.View
	matcher *subject.Matcher
}

func newExportFilter(req *pb.ExportRequest) (*exportFilter, error) {
	key, value, err := selection.SubjectOf(req)
	f := &exportFilter{sessionKeys: req.GetSessionKeys(), since: req.GetUpdatedSince(), key: key, value: value}
	err = cmp.Or(err, atMost("session_ids", len(req.GetSessionIds()), graph.MaxExportSessions),
		atMost("session_keys", len(f.sessionKeys), maxExportKeys), graph.CheckTime("updated_since", f.since))
	switch {
	case err != nil:
		return nil, err
	case key == "" && value != "":
		return nil, graph.Invalidf("metadata_key", "is required with a metadata_value")
	case slices.Contains(f.sessionKeys, ""):
		return nil, graph.Invalidf("session_keys", "has an empty key")
	}
	for i, id := range req.GetSessionIds() {
		id, err := graph.CheckSessionID(txn.At("session_ids", i), id)
		if err != nil {
			return nil, err
		}
		f.ids = append(f.ids, id)
	}
	return f, nil
}

// resolve binds the filter to a state, and adds the sessions of its keys to its ids.
func (f *exportFilter) resolve(st *txn.Snapshot) (err error) {
	for i, key := range f.sessionKeys {
		before := len(f.ids)
		scope := selection.NewScope(st.Graph, st.NewLookup(), selection.Metadata{stored.SessionKeyMetadata: key})
		for n, err := range stored.Walk(scope, graph.Walk{Type: stored.SessionType}) {
			if err != nil {
				return err
			}
			f.ids = append(f.ids, n.Id)
		}
		if len(f.ids) == before {
			causes := append([]string{txn.At("session_keys", i) + ": no session has this key"}, scope.Masked.Warnings()...)
			return &graph.Error{Kind: graph.NotFound, ResourceType: "session", Message: strings.Join(causes, "; ")}
		}
	}
	slices.Sort(f.ids)
	f.ids = slices.Compact(f.ids)
	f.view = st.Graph
	f.matcher, err = st.Subject(f.key, f.value)
	return err
}

// selectsSession reports whether a session passes the filter, apart from its ids.
func (f *exportFilter) selectsSession(at graph.Position) (bool, error) {
	if f.since != nil {
		s, ok, err := f.view.Session(at)
		if err != nil || !ok || s.Updated < f.since.AsTime().UnixNano() {
			return false, err
		}
	}
	if f.key == "" {
		return true, nil
	}
	return f.matcher.Matches(at)
}

// selectStandalone returns the test for the standalone records, or nil for an export of named sessions.
func (f *exportFilter) selectStandalone() func(*pb.Node) bool {
	if len(f.ids) > 0 {
		return nil
	}
	matched := map[string]bool{}
	return func(n *pb.Node) bool {
		if f.key != "" {
			sources := n.GetRecording().GetOrigin().GetSourceIds()
			if !slices.ContainsFunc(sources, func(id string) bool { return matched[id] }) && !f.matcher.MatchesMemory(n) {
				return false
			}
			matched[n.Id] = true
		}
		return f.since == nil || !stored.UpdatedAt(n).Before(f.since.AsTime())
	}
}
