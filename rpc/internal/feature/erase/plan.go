package erase

// An erasure must know all that it covers before it deletes anything, because its links go with the deleted records. A plan
// collects that, in the record and the draft that are stored.
//
// For example, the plan for the user Ada has her three sessions, the marks of their calls and the number of her memories. It lists
// a title call that quotes her. Each later step loads the plan, adds what it finds, and stores it again.

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// causesLevel is the feature level from which an erasure stores the causes of its entries, and all erasures that it finishes.
const causesLevel = 9

// An erasurePlan is an erasure while its records are being selected.
type erasurePlan struct {
	*logpb.Erasure
	draft erasure.Draft
	// level is the cluster's feature level, which decides what the draft may have.
	level uint32
	// marked has the marks of the draft.
	marked map[string]bool
	// findings is the result of the last call of addOwned.
	findings *ownership.Findings
	// toReview and nearMisses have all that this pass has added to those lists of the draft, which are bounded.
	toReview, nearMisses []receipt.ListedRecord
	// Only a decision has verdicts. deferred has the records that it erases beyond maxDecided, which are listed again.
	verdicts []verdict
	deferred list
	// stoppedEarly is true if the search for quotes of a dry run reached its deadline.
	stoppedEarly bool
	// callsWithValue, if not nil, yields the responses that may make their session a near miss.
	callsWithValue func(value string) iter.Seq2[stored.Node, error]
}

// newErasurePlan returns the plan of an erasure that begins at this state.
func newErasurePlan(st *txn.Snapshot, name string, t graph.Tenant) *erasurePlan {
	digest := fsm.Digest(st.System())
	record := &logpb.Erasure{
		Name: name, OfTenant: uint32(t), Step: logpb.ErasureStep_ERASURE_STEP_DELETING, Started: time.Now().UnixNano(),
		DigestBefore: digest[:], BeganAt: uint64(st.Revision),
	}
	return &erasurePlan{Erasure: record, level: st.System().FeatureLevel}
}

// storedPlan returns a copy of the plan of a stored erasure.
func storedPlan(state interface{ System() store.System }, of *logpb.Erasure) *erasurePlan {
	return &erasurePlan{Erasure: proto.CloneOf(of), draft: erasure.DraftOf(of), level: state.System().FeatureLevel}
}

// record returns the plan as it is stored.
func (p *erasurePlan) record() *logpb.Erasure {
	p.draft.Store(p.Erasure)
	return p.Erasure
}

// withCause returns an entry with its cause, if the cluster stores causes.
func (p *erasurePlan) withCause(r receipt.ListedRecord, cause receipt.Cause) receipt.ListedRecord {
	if p.level >= causesLevel {
		r.Cause = cause
	}
	return r
}

func (p *erasurePlan) addSession(st *txn.Snapshot, id string) error {
	_, rec, err := stored.GetSession(st.Graph, id)
	if err != nil {
		return err
	}
	return p.addRequested(st, rec.Position)
}

// addSubject adds what the subject with a metadata entry owns. It refuses a subject that has nothing.
func (p *erasurePlan) addSubject(st *txn.Snapshot, s ownership.Subject, key, value string) error {
	for _, id := range s.Sessions {
		if err := p.addSession(st, id); err != nil {
			return err
		}
	}
	p.markSubject(st.Digester(), key, value)
	for _, mark := range slices.Sorted(maps.Keys(s.Marks)) {
		p.addMark(&p.draft.CallDigests, maxCallMarks, []byte(mark))
		p.draft.FirstTime = time.Now().Add(-pending.TTL)
	}
	if err := p.addOwned(st, s); err != nil {
		return err
	}
	if p.isEmpty() && len(s.Marks) > 0 { // the subject has only waiting spans
		p.addRevision(st.Revision)
		p.addPlaceholder()
	}
	if err := p.findNearMisses(st, s, key, value); err != nil {
		return err
	}
	tenant := cmp.Or(p.TenantName, graph.DefaultTenantName)
	refusal := &graph.Error{Kind: graph.NotFound, ResourceType: "session", Message: fmt.Sprintf("no session of tenant %q has this metadata", tenant)}
	if s.Matcher.Unmatched > 0 {
		p.draft.Unmatched = receipt.NewUnmatched(strings.Join(subject.Keys(key), " or "), s.Matcher.Unmatched)
		refusal.Reason, refusal.Message = "SUBJECT_MASKED", "nothing matches, but "+p.draft.Unmatched.Warning
		p.draft.Gaps = append(p.draft.Gaps, p.draft.Unmatched.Gap())
	}
	if p.isEmpty() && p.draft.ToReviewCount == 0 {
		refusal.Message += p.nearMissHint()
		return refusal
	}
	return nil
}

func (p *erasurePlan) sessionIDs() map[string]bool {
	ids := map[string]bool{}
	for _, s := range p.Sessions {
		ids[s.Id] = true
	}
	return ids
}

func (p *erasurePlan) isEmpty() bool { return len(p.Sessions) == 0 && p.Memories == 0 && !p.AllDeleted }

// addPlaceholder lets a plan be stored although it counts nothing. Apply refuses an erasure without a session or a memory,
// so the plan counts one memory.
func (p *erasurePlan) addPlaceholder() { p.Memories = max(p.Memories, 1) }

// addRevision lowers the first revision of the erased data to the creation of a record.
func (p *erasurePlan) addRevision(created graph.Revision) {
	isFirstRecord := p.isEmpty() && !p.draft.HasParts
	if isFirstRecord || uint64(created) < p.draft.FirstRevision {
		p.draft.FirstRevision = uint64(created)
	}
}

// markSubject records the subject as digests, by which later writes and a restore recognize it.
func (p *erasurePlan) markSubject(d subject.Digester, filterKey, value string) {
	for i, key := range subject.Keys(filterKey) {
		p.addMark(&p.draft.CallDigests, maxCallMarks, recorded.SubjectMark(d, key, value))
		plain := receipt.Subject(p.Salt, subjectText(key, value))
		masked := receipt.Subject(p.Salt, d.Digest(key, value))
		if i == 0 {
			p.Subject = plain
			p.draft.MaskedSubject = masked
		} else {
			p.draft.OtherSubjects = append(p.draft.OtherSubjects, plain, masked)
		}
	}
}

// isSubject reports whether a text, which is a metadata entry or its digest, names the subject of an erasure.
func isSubject(e *logpb.Erasure, draft *erasure.Draft, text string) bool {
	hash := receipt.Subject(e.Salt, text)
	equal := func(other []byte) bool { return bytes.Equal(hash, other) }
	return equal(e.Subject) || equal(draft.MaskedSubject) || slices.ContainsFunc(draft.OtherSubjects, equal)
}

// addRequested adds a session for a caller's request. Unlike add, it refuses a session under a legal hold, and a
// session beyond the limit of one erasure.
func (p *erasurePlan) addRequested(st *txn.Snapshot, at graph.Position) error {
	if len(p.Sessions) == graph.MaxErasedSessions {
		return &graph.Error{Kind: graph.Exhausted, Message: fmt.Sprintf(
			"more than %d sessions have this metadata: erase some of them by id first", graph.MaxErasedSessions)}
	}
	if err := checkNoHold(st, at); err != nil {
		return err
	}
	return p.add(st, at)
}

func checkNoHold(st *txn.Snapshot, at graph.Position) error {
	a, err := st.Graph.Archive(at)
	if h := a.GetHold(); h != nil {
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonHeld, ResourceType: "session", ResourceName: a.SessionId,
			Message: fmt.Sprintf("session %s is under a legal hold (%s): nothing is erased", a.SessionId, h.Reason)}
	}
	return err
}

// add adds the session at a position, with its counts.
func (p *erasurePlan) add(st *txn.Snapshot, at graph.Position) error {
	n, err := stored.Decode(st.Graph.NodeAt(at))
	if err != nil {
		return err
	}
	a, err := st.Graph.Archive(at)
	if err != nil {
		return err
	}
	nodes, err := st.Graph.CountNodes(at, 0)
	if err != nil {
		return err
	}
	edges, err := st.Whole(graph.Tenant(p.OfTenant)).CountSessionEdges(at)
	if stored.IsEvicted(a) {
		nodes, edges = a.Nodes, a.Edges
	}
	p.addRevision(n.Record.Created)
	p.Sessions = append(p.Sessions, &logpb.ErasedSession{Id: n.Id, Position: uint64(at)})
	p.Nodes += nodes
	p.Edges += edges
	return err
}
