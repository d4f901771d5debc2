// Package ownership determines who owns a record. Export, erasure, erasure preview and erasure replay on a backup all
// call [Find]. The marks that it returns are used to reject late writes.
//
// It reads one snapshot and changes nothing, so the answer does not depend on the order of writes. It knows nothing of
// receipts or the log. See DESIGN.md.
package ownership

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A Subject is what is known of a person before the search.
type Subject struct {
	// Sessions are ids of the subject's sessions, which may no longer exist.
	Sessions []string
	// Deleted are ids of the subject's records that the erasure has deleted already.
	Deleted []string
	// IsIn reports whether metadata or subject digests name the subject. It is nil for the erasure of a session.
	IsIn func(metadata map[string]string, digests []string) bool
	// Marks has the marks of calls, traces and records that are known to be the subject's.
	Marks map[string]bool
	// Shared has the ids of the store items and history items that are known to be shared.
	Shared map[string]bool
	// Tasks are known to have been given the subject's words.
	Tasks []*pb.DatasetRunItem
	// Until, if not 0, is the last revision at which a record that names the subject is theirs.
	Until graph.Revision
	// IncludeShared takes every store item that the subject's runs wrote.
	IncludeShared bool
	// Confirmed has the listed calls, spans and scores that an operator has decided to erase, by session, and under "" such records
	// outside sessions. Kept has the ids of those that the operator keeps. They get no finding.
	Confirmed map[string][]string
	Kept      map[string]bool
	// InfersNoOwner takes no record merely because it shows no other user, such as an anonymous session in the subject's
	// trace. In a backup it may have gained one since, and an operator who decides a list has not seen it.
	InfersNoOwner bool
	// IsDecision is true if an operator chose the records from a list, so that they may be those of other users.
	IsDecision bool
	// ReadArchive, if not nil, visits the nodes of an archived session.
	ReadArchive func(*logpb.ArchiveState, func(*pb.Node)) error
	// Matcher, if not nil, counts the records that cannot be compared with the subject.
	Matcher *subject.Matcher

	// source is the one in which [Named] found the subject, or nil.
	source *Source
}

// Named returns the subject with a metadata entry: its sessions, and the marks of its waiting traces.
func Named(source *Source, key, value string) (Subject, error) {
	matcher, err := source.st.Subject(key, value)
	if err != nil {
		return Subject{}, err
	}
	s := Subject{IsIn: matcher.IsIn, Matcher: matcher, Marks: map[string]bool{}, source: source}
	successors := map[string][]string{}
	for n, err := range source.withTerms(stored.SessionType, matcher.Terms()...) {
		if err != nil {
			return s, err
		}
		matches, err := matcher.Matches(n.Record.Position)
		if err != nil {
			return s, err
		}
		if matches {
			s.Sessions = append(s.Sessions, n.Id)
		}
		if previous := recorded.ContinuedSession(n.Node); previous != "" {
			successors[previous] = append(successors[previous], n.Id)
		}
	}
	if err := s.addUnnamedSessions(key, successors); err != nil {
		return s, err
	}
	err = s.addWaitingTraces(key, value)
	return s, err
}

// An Action is what an erasure does with a record.
type Action string

// The actions.
const (
	Erase Action = "erase"
	// Clear removes the content of a span that others share.
	Clear Action = "clear"
	// Review leaves a record that may hold the subject's words.
	Review Action = "review"
	// Keep moves another user's span out of a session of the subject. It leaves a near miss as it is.
	Keep Action = "keep"
)

// A Finding is the decision about one record. A session's finding also holds for its members that have no finding.
type Finding struct {
	ID     string
	Type   pb.NodeType
	Action Action
	// Reason says why, and SourceID names the record through which it was found.
	Reason, SourceID string
	// Shared is true if the record holds the words of others too.
	Shared bool
	// HasSeveralUsers is true for a session of the subject and another user. Her export only names it.
	HasSeveralUsers bool
	// OtherUser is true for a near miss that names another user.
	OtherUser bool
	// SessionID is the session of a member, and MoveTo the session in which a span stays.
	SessionID, MoveTo string
	Position          graph.Position
	Created           graph.Revision
}

// Exported reports whether the subject's export has the record. f may be nil.
func (f *Finding) Exported() bool { return f != nil && f.Action == Erase && !f.Shared }

// Kind returns the node type in lower case.
func (f *Finding) Kind() string {
	return strings.ToLower(strings.TrimPrefix(f.Type.String(), "NODE_TYPE_"))
}

// Findings is the result of [Find].
type Findings struct {
	// All is in the order of discovery.
	All  []*Finding
	ByID map[string]*Finding
	// CallMarks find the subject's calls and traces in a backup, and refuse their late reports. LateMarks only refuse.
	// Each list begins with the most important.
	CallMarks, LateMarks [][]byte
	// FirstTraced is when the oldest member with a trace was stored, or zero.
	FirstTraced time.Time
	// Incomplete is true if an archive could not be read.
	Incomplete bool
	// Unsearched counts the messages, archives and matches that a [QuoteSearch] left out.
	Unsearched int64
	// Source is the source of the search. It is valid while its snapshot is open.
	Source *Source

	// linked counts the findings of [Find]. A [QuoteSearch] appends its own.
	linked int
	// archivedTemplates has the ids of the templates in the archives that were read, which may lack their remnants.
	archivedTemplates []string
	// finder is the search that made the findings.
	finder *finder
}

// Quotes returns the findings that a [QuoteSearch] has added.
func (f *Findings) Quotes() []*Finding { return f.All[f.linked:] }

// Exported yields the records of some types that the subject's export has, oldest first within each type. The snapshot
// must still be open.
func (f *Findings) Exported(types ...pb.NodeType) iter.Seq2[stored.Node, error] {
	positions := map[pb.NodeType][]graph.Position{}
	for _, found := range f.All {
		if found.Exported() {
			positions[found.Type] = append(positions[found.Type], found.Position)
		}
	}
	return stored.At(f.Source.st.Graph, func(yield func(graph.Position, error) bool) {
		for _, t := range types {
			for at, err := range f.Source.oldestFirst(positions[t]) {
				if !yield(at, err) {
					return
				}
			}
		}
	})
}

// RecordMark returns the mark of a record outside sessions.
func RecordMark(id string) []byte { return recorded.RecordMark(id) }

// A finder holds the state of one search. It keeps the first error of its reads.
type finder struct {
	Subject
	Findings
	st  *txn.Snapshot
	err error

	sessions map[string]*session
	// own has the users and the session keys of the subject's sessions, as digests. hasUser is true if there is a user.
	own     map[string]bool
	hasUser bool
	// isUser is true if the subject is one of those users, and not a session or another metadata entry.
	isUser bool
	// firstWrite is when the oldest of those sessions was created.
	firstWrite time.Time
	// traces has the traces that are not searched yet, with their archived members.
	traces map[string][]recorded.Member
	// itemsOfTrace has the dataset items whose results name a trace.
	itemsOfTrace map[string]map[string]bool
	// copies has the members of other sessions that tasks made, by session.
	copies map[string]map[string]bool
	// reducedTraces has the traces and turns that lose a call.
	reducedTraces map[string]bool
	// threads has the sessions by the digest of their key. It is nil until a scan needs one.
	threads map[string][]string
	// sessionsOfUser has the ids of all sessions by the digest of a user. It is nil until keepsMarker needs it.
	sessionsOfUser map[string][]string
	// nodeMarks and turnMarks are the less important LateMarks.
	nodeMarks, turnMarks [][]byte
	// unmatchedRecords is what the last pass added to the count of the Matcher.
	unmatchedRecords int64
	// followed has the results that were added to Tasks, and archivedTasks the members of their archived sessions.
	followed      map[string]bool
	archivedTasks map[string][]recorded.Member
	// replaced has the sessions with calls that those results no longer name.
	replaced []*session
	// leftovers is set only by [Find].
	leftovers *leftovers
}

func newFinder(st *txn.Snapshot, s Subject) *finder {
	f := &finder{
		Subject: s, Findings: Findings{ByID: map[string]*Finding{}}, st: st, sessions: map[string]*session{}, own: map[string]bool{},
		traces: map[string][]recorded.Member{}, itemsOfTrace: map[string]map[string]bool{}, copies: map[string]map[string]bool{},
		reducedTraces: map[string]bool{}, followed: map[string]bool{}, archivedTasks: map[string][]recorded.Member{},
	}
	f.Marks = map[string]bool{}
	maps.Copy(f.Marks, s.Marks)
	return f
}

// Find returns the records of a subject. It follows copies until it finds no more.
// A subject from [Named] must come from the same snapshot.
func Find(st *txn.Snapshot, s Subject) (_ *Findings, err error) {
	if s.source == nil {
		s.source, err = Open(st)
		if err != nil {
			return nil, err
		}
	}
	f := newFinder(st, s)
	f.Source = s.source
	f.finder = f
	f.leftovers = newLeftovers(f)
	for _, id := range s.Deleted {
		f.ByID[id] = &Finding{ID: id, Action: Erase}
	}
	f.addMarkedTraces()
	for _, id := range slices.Backward(s.Sessions) { // the newest have the marks that matter most
		f.addOwnSession(f.session(id))
	}
	historyFinder{f}.searchHistories()
	confirmedFinder{f}.addConfirmed()
	for before := -1; len(f.All) > before && f.err == nil; {
		f.searchTraces()
		f.addCopies()
		before = len(f.All)
		f.searchRecords()
		taskFinder{f}.searchTasks()
		f.addCopies()
	}
	scoreFinder{f}.decideRemaining()
	taskFinder{f}.reviewReplacedCalls()
	f.reviewClosedSessions()
	f.reviewBeforeGaps()
	f.leftovers.list()
	f.leftovers.listBesideHistories()
	f.keepDocuments()
	f.LateMarks = slices.Concat(f.LateMarks, f.nodeMarks, f.contentMarks(), f.turnMarks)
	f.linked = len(f.All)
	return &f.Findings, f.err
}

func (f *finder) ok(err error) bool {
	f.err = cmp.Or(f.err, err)
	return f.err == nil
}

func (f *finder) node(id string) stored.Node {
	n, err := stored.Decode(f.st.Graph.NodeByID(id))
	f.ok(err)
	return n
}

func (f *finder) each(nodes iter.Seq2[stored.Node, error]) iter.Seq[stored.Node] {
	return func(yield func(stored.Node) bool) {
		for n, err := range nodes {
			if !f.ok(err) || !yield(n) {
				return
			}
		}
	}
}

// add records a finding. It replaces an earlier finding about the same record, unless the earlier action is Erase.
func (f *finder) add(found Finding) {
	if f.Kept[found.ID] {
		return
	}
	rec, _, err := f.st.Graph.NodeByID(found.ID)
	f.ok(err)
	found.Position = rec.Position
	found.Created = rec.Created
	if earlier := f.ByID[found.ID]; earlier == nil {
		f.ByID[found.ID] = &found
		f.All = append(f.All, &found)
	} else if earlier.Action != Erase {
		*earlier = found
	}
}

func (f *finder) erases(id string) bool { return f.ByID[id] != nil && f.ByID[id].Action == Erase }

func (f *finder) isNamed(metadata map[string]string, digests ...string) bool {
	return f.IsIn != nil && f.IsIn(metadata, digests)
}

func (f *finder) isOwn(digest string) bool { return f.own[digest] || f.isNamed(nil, digest) }

func (f *finder) isLater(created graph.Revision) bool { return f.Until != 0 && created > f.Until }
