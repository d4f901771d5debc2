package usage

// This file reads the rows of several expiring sessions at once. A read of the index waits for the indexer, so a read after
// each deletion would force a step for each session.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Limits of the rows that a page holds at a time.
const (
	maxPageRows  = 10_000
	maxPageBytes = 4 << 20
)

// errNeedsIndex says that a session cannot be folded from the rows of a page.
var errNeedsIndex = errors.New("the fold needs a current read of the usage index")

// A foldPage holds copies of rows and no snapshot, so it does not delay the purge of erased data.
type foldPage struct {
	// unread has the ids of the sessions whose rows are still to be read, in the order of their folds.
	unread   []string
	sessions map[string]pagedSession
	// revision is that of the rows.
	revision graph.Revision
}

type pagedSession struct {
	version sessionVersion
	hours   []hourRow
}

// An hourRow is a row of kindSessionHour, whose key lacks the session.
type hourRow struct{ key, value []byte }

// A sessionVersion changes with each write to a session, except a replacement of a node that keeps the session's update time.
type sessionVersion struct {
	record        graph.SessionRecord
	nodes, edges  int64
	archiveID     string
	lacksRemnants bool
}

type foldPageKey struct{}

// WithFoldPage returns a context in which the folds of some sessions of one tenant share reads of the index. The folds
// must be sequential.
func WithFoldPage(ctx context.Context, sessionIDs []string) context.Context {
	return context.WithValue(ctx, foldPageKey{}, &foldPage{unread: sessionIDs})
}

// foldFromPage calls plan with the current state and a session's rows from the context's page. It returns errNeedsIndex if
// the page lacks the session, or if the session has changed since.
func (u *Service) foldFromPage(ctx context.Context, sessionID string, plan func(*Reader, []hourRow) error) error {
	page, ok := ctx.Value(foldPageKey{}).(*foldPage)
	if !ok {
		return errNeedsIndex
	}
	if i := slices.Index(page.unread, sessionID); i >= 0 {
		page.unread = page.unread[i:]
		if err := u.read(ctx, func(_ *txn.Snapshot, r *Reader) error { return page.fill(r) }); err != nil {
			return err
		}
	}
	paged, ok := page.sessions[sessionID]
	if !ok {
		return errNeedsIndex
	}
	st, err := u.Graph.BeginRead(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	r := &Reader{View: recorded.WithRemnants(st.Graph), live: st.Graph, state: st}
	if err := r.checkUnchanged(sessionID, paged.version, page.revision); err != nil {
		return err
	}
	return plan(r, paged.hours)
}

// fill replaces the page's rows with those of the next unread sessions, up to its limits.
func (p *foldPage) fill(r *Reader) error {
	p.sessions = map[string]pagedSession{}
	p.revision = r.state.Revision
	rows, size := 0, 0
	isFull := func() bool { return rows > maxPageRows || size > maxPageBytes }
	for len(p.unread) > 0 {
		id := p.unread[0]
		p.unread = p.unread[1:]
		version, err := r.versionOf(id)
		if err != nil {
			continue // the session's own fold reports it
		}
		paged := pagedSession{version: version}
		err = r.eachHourRow(version.record.Position, func(row hourRow) (bool, error) {
			paged.hours = append(paged.hours, hourRow{key: bytes.Clone(row.key), value: bytes.Clone(row.value)})
			rows++
			size += len(row.key) + len(row.value)
			return !isFull(), nil
		})
		if err != nil || isFull() {
			return err
		}
		p.sessions[id] = paged
	}
	return nil
}

// eachHourRow visits the hours of a session. A row is valid until visit returns.
func (r *Reader) eachHourRow(session graph.Position, visit func(hourRow) (more bool, err error)) error {
	prefix := sessionKey(session)
	return r.Rows.Scan(derived.Range{Kind: kindSessionHour, Prefix: prefix}, func(key, value []byte) (bool, error) {
		return visit(hourRow{key: key[len(prefix):], value: value})
	})
}

func (r *Reader) versionOf(sessionID string) (v sessionVersion, err error) {
	_, at, err := r.sessionByID(sessionID)
	if err != nil {
		return v, err
	}
	record, _, recordErr := r.live.Session(at)
	nodes, nodesErr := r.live.CountNodes(at, 0)
	edges, edgesErr := r.live.CountSessionEdges(at)
	archive, archiveErr := r.live.Archive(at)
	lacks, remnantsErr := lacksRemnants(r.View, at, sessionID)
	v = sessionVersion{record: record, nodes: nodes, edges: edges, archiveID: archive.GetArchiveId(), lacksRemnants: lacks}
	return v, cmp.Or(recordErr, nodesErr, edgesErr, archiveErr, remnantsErr)
}

// checkUnchanged returns errNeedsIndex unless a session still has a version, and none of its nodes is newer than a revision.
func (r *Reader) checkUnchanged(sessionID string, before sessionVersion, revision graph.Revision) error {
	now, err := r.versionOf(sessionID)
	if err != nil || now != before {
		return cmp.Or(err, errNeedsIndex)
	}
	for e, err := range r.live.Walk(graph.Walk{Session: now.record.Position}) {
		if err != nil {
			return err
		}
		node, _, err := r.live.NodeAt(e.Position)
		if err != nil || node.Modified > revision {
			return cmp.Or(err, errNeedsIndex)
		}
	}
	return nil
}
