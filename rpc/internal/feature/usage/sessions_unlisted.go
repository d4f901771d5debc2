package usage

// This file warns of the sessions that an erasure finds by a metadata entry, but a filter does not.

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// maxUnlistedRead bounds the sessions of one term that are read for a warning.
const maxUnlistedRead = 400

// Causes selects the unlisted sessions that a read warns of.
type Causes int

const (
	// AllCauses includes second values, and archived sessions that ended before their conversation named its user.
	AllCauses Causes = iota
	// PluginChanges has only the sessions whose entry may have been changed by a plugin.
	PluginChanges
)

// OmittedSessions returns the warnings about unlisted sessions for a read of another feature. rows may have been opened
// for any consumer, so the read does not wait for this index. It finds fewer sessions while that is being built, and none
// if rows is nil.
func OmittedSessions(ctx context.Context, st *txn.Snapshot, rows *derived.Tx, s *selection.Selection, causes Causes) ([]string, error) {
	if rows == nil || s.SessionID != "" || len(s.Metadata) == 0 {
		return nil, nil
	}
	r := &Reader{View: st.Graph, Rows: rows, lookup: *st.NewLookup()}
	return r.unlistedWarnings(ctx, s.Metadata, s.Time.From, causes)
}

// unlistedWarnings returns at most one warning for each entry of a metadata filter. The warning names a session that
// the filter omits, and that was written to at or after from.
func (r *Reader) unlistedWarnings(ctx context.Context, wanted selection.Metadata, from int64, causes Causes) (warnings []string, _ error) {
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		id, err := r.findUnlisted(ctx, wanted, key, from, causes)
		if err != nil {
			return nil, err
		}
		if id != "" {
			warnings = append(warnings, fmt.Sprintf("the result omits sessions that belong to this %s but do not show it, such as %s: "+
				"it was a second value, arrived in a later session, or was changed by a plugin; select them by id", subject.Keys(key)[0], id))
		}
	}
	return warnings, nil
}

func (r *Reader) findUnlisted(ctx context.Context, wanted selection.Metadata, filterKey string, from int64, causes Causes) (id string, err error) {
	search := func(t term, metadata selection.Metadata, omitted func(*pb.Session) (*pb.Session, error)) {
		if id != "" || err != nil || wanted[filterKey] == "" {
			return
		}
		read := 0
		filter := &SessionFilter{labels: []term{t}, metadata: metadata, started: allTime, active: allTime}
		err = r.eachSession(ctx, filter, nil, func(_ graph.Place, s *pb.Session) (bool, error) {
			s, err := omitted(s)
			if s != nil && s.UpdatedAt.AsTime().UnixNano()+hour >= from { // a client's clock may be ahead
				id = s.Id
			}
			read++
			return id == "" && read < maxUnlistedRead, err
		})
	}
	others := maps.Clone(wanted)
	delete(others, filterKey)
	for _, key := range subject.Keys(filterKey) {
		omitted := func(s *pb.Session) (*pb.Session, error) {
			if causes == PluginChanges && mask.In(s.Metadata[key]) { // the placeholder is recognized, so this is a second value
				return nil, nil
			}
			return r.matchingOnlyAsSent(s, wanted)
		}
		unlisted := unlistedTerm(digesterOf(r.Rows).Digest(key, wanted[filterKey]))
		search(unlisted, others, omitted)
		if len(others) > 0 { // they may be unlisted too
			search(unlisted, nil, omitted)
		}
	}
	if causes == AllCauses && (filterKey == subject.User || slices.Contains(subject.UserKeys(), filterKey)) {
		search(continuesTerm, wanted, r.unnamedPredecessor)
	}
	return id, err
}

// matchingOnlyAsSent returns a session if it was sent the wanted entries but does not show them all, or else nil.
func (r *Reader) matchingOnlyAsSent(s *pb.Session, wanted selection.Metadata) (*pb.Session, error) {
	metadata, err := resolveSession(r.Rows, r.View, s)
	if err != nil || r.hasMetadata(metadata, wanted) {
		return nil, err
	}
	_, digests, err := subject.Entries(r.View, &pb.Node{Id: s.Id, NodeData: &pb.Node_Session{Session: s}})
	if err != nil || !r.hasMetadata(digesterOf(r.Rows).AsSent(metadata, digests, wanted), wanted) {
		return nil, err
	}
	return s, nil
}

// unnamedPredecessor returns the session that another continues, if it was archived without a user, or nil.
func (r *Reader) unnamedPredecessor(s *pb.Session) (*pb.Session, error) {
	n, err := stored.Decode(r.View.NodeByID(s.Metadata[recorded.PreviousSessionMetadata]))
	if err != nil || n.GetSession() == nil || holdsNoCalls(n.Node) {
		return nil, err
	}
	if key, _ := r.sessionUser(n.GetSession().Metadata, ""); key != "" {
		return nil, nil
	}
	archive, err := r.View.Archive(n.Record.Position)
	if err != nil || archive.GetArchiveId() == "" {
		return nil, err
	}
	return r.sessionAt(n.Record.Position)
}
