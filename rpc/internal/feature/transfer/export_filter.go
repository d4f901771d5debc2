package transfer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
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

	view graph.View
	// owned and matcher are set for a subject.
	owned   *ownership.Findings
	matcher *subject.Matcher
}

func newExportFilter(req *pb.ExportRequest) (*exportFilter, error) {
	key, value, err := selection.SubjectOf(req)
	f := &exportFilter{sessionKeys: req.GetSessionKeys(), since: req.GetUpdatedSince(), key: key, value: value}
	err = cmp.Or(err, txn.AtMost("session_ids", len(req.GetSessionIds()), graph.MaxExportSessions),
		txn.AtMost("session_keys", len(f.sessionKeys), maxExportKeys), graph.CheckTime("updated_since", f.since))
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
func (f *exportFilter) resolve(ctx context.Context, st *txn.Snapshot, findOwned FindOwned) (err error) {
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
	if f.key != "" {
		f.owned, f.matcher, err = findOwned(ctx, st, f.key, f.value)
	}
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
	n, err := stored.Decode(f.view.NodeAt(at))
	return f.owned.ByID[n.GetId()].Exported(), err
}

// selectStandalone returns the test for the standalone records, or nil for an export of named sessions.
func (f *exportFilter) selectStandalone() func(*pb.Node) bool {
	if len(f.ids) > 0 {
		return nil
	}
	return func(n *pb.Node) bool {
		ofSubject := f.owned == nil || f.owned.ByID[n.Id].Exported()
		recent := f.since == nil || !stored.UpdatedAt(n).Before(f.since.AsTime())
		return ofSubject && recent
	}
}

// mayName reports whether the export may show the name of the user with a digest. The export of a subject names no
// other user.
func (f *exportFilter) mayName(digest string) bool {
	return f.matcher == nil || f.matcher.IsIn(nil, []string{digest})
}

// namingSessions yields at least the sessions whose metadata shows a user that mayName allows.
func (f *exportFilter) namingSessions(yield func(stored.Node, error) bool) {
	sessions := stored.Walk(f.view, graph.Walk{Type: stored.SessionType})
	if f.owned != nil {
		sessions = f.owned.Source.SessionsWith(f.matcher.Terms())
	}
	sessions(yield)
}

// candidateSessions visits the sessions that the export may have.
func (ex *export) candidateSessions(visit func(graph.Position) error) error {
	if ex.owned == nil {
		return ex.walk(graph.Walk{Type: stored.SessionType}, visit)
	}
	for n, err := range ex.owned.Exported(stored.SessionType) {
		if err != nil {
			return err
		}
		if err := visit(n.Record.Position); err != nil {
			return err
		}
	}
	return nil
}

// standalone sends the memories and the other standalone records. An import does not need their sources first.
func (ex *export) standalone() error {
	if ex.selects == nil {
		return nil
	}
	records := stored.OutsideSessions(ex.view, func(k *stored.Kind) bool { return k.Owner == stored.Standalone })
	if ex.owned != nil {
		records = ex.owned.Exported(stored.TypesOf(stored.Standalone)...)
	}
	for s, err := range records {
		if err != nil {
			return err
		}
		if s.Record.Session != 0 || !ex.selects(s.Node) {
			continue
		}
		if err := ex.node(s.Record.Position); err != nil {
			return err
		}
	}
	return nil
}

// withholds reports whether a member of an exported session holds the content of other users.
func (ex *export) withholds(id string) bool {
	return ex.owned != nil && ex.owned.ByID[id] != nil && !ex.owned.ByID[id].Exported()
}

// parts sends the subject's calls and spans in other sessions, each session without its metadata and its other members.
func (ex *export) parts() error {
	if ex.owned == nil || ex.selects == nil {
		return nil
	}
	bySession := map[string][]graph.Position{}
	for _, f := range ex.owned.All {
		if f.SessionID == "" || ex.owned.ByID[f.SessionID].Exported() {
			continue
		}
		n, err := stored.Decode(ex.view.NodeAt(f.Position))
		if err != nil {
			return err
		}
		if ex.selects(n.Node) {
			bySession[f.SessionID] = append(bySession[f.SessionID], f.Position)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(bySession)) {
		if err := ex.partOf(id, slices.Sorted(slices.Values(bySession[id]))); err != nil {
			return err
		}
	}
	return nil
}

// partOf sends some members of a session, after the session node with no metadata but a private mark. It leaves out,
// and counts, their edges to other nodes.
func (ex *export) partOf(sessionID string, members []graph.Position) error {
	n, rec, err := stored.Get(ex.view, "session", "Session", sessionID)
	if err != nil {
		return err
	}
	stripSession(n)
	if err := ex.addNode(n, rec.Position); err != nil {
		return err
	}
	if err := ex.visit(members, ex.node); err != nil {
		return err
	}
	return ex.visit(members, func(at graph.Position) error {
		return ex.edgesOf(at, false, func(e graph.EdgeRecord) error {
			if _, found := slices.BinarySearch(members, e.To); !found && e.To != rec.Position {
				ex.leftOut++
				return nil
			}
			return ex.edge(e)
		})
	})
}
