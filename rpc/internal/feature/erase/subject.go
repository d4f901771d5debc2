package erase

// This file connects an erasure with package ownership: it describes the subject, and takes the findings into the plan.

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// maxToReview bounds the records that a receipt lists for review, and its near misses.
const maxToReview = 1000

// maxListBytes is how much of a receipt's size limit its lists may take. sessionBytes is the size of one session id in
// a receipt.
const (
	maxListBytes = 960_000
	sessionBytes = 39
)

// Owned returns the records of the subject with a metadata entry, as an erasure would find them.
func (a *Service) Owned(ctx context.Context, st *txn.Snapshot, key, value string) (*ownership.Findings, *subject.Matcher, error) {
	s, err := named(st, key, value)
	if err != nil {
		return nil, nil, err
	}
	s.ReadArchive = a.archiveReader(ctx)
	findings, err := ownership.Find(st, s)
	return findings, s.Matcher, err
}

// named returns the subject with a metadata entry.
func named(st *txn.Snapshot, key, value string) (ownership.Subject, error) {
	source, err := ownership.Open(st)
	if err != nil {
		return ownership.Subject{}, err
	}
	return ownership.Named(source, key, value)
}

// archiveReader returns a function that reads an archive without restoring it.
func (a *Service) archiveReader(ctx context.Context) func(*logpb.ArchiveState, func(*pb.Node)) error {
	return func(state *logpb.ArchiveState, visit func(*pb.Node)) error {
		archiver, err := a.Archiver()
		if err != nil {
			return err
		}
		return archiver.ReadNodes(ctx, state, visit)
	}
}

// subjectOf returns the subject of a stored erasure. The erasure names its subject only by salted hashes.
func subjectOf(e *logpb.Erasure, draft erasure.Draft) ownership.Subject {
	var late pb.PutDatasetRunRequest
	_ = proto.Unmarshal(draft.Tasks, &late) // setTasks encoded it
	s := ownership.Subject{
		Marks:         markSet(slices.Concat(draft.CallDigests, draft.MemoryDigests)),
		Tasks:         late.Items,
		Until:         graph.Revision(e.BeganAt),
		IncludeShared: draft.IncludeShared,
		Shared:        map[string]bool{},
		IsDecision:    draft.IsDecision(),
		Confirmed:     draft.Confirmed,
		Kept:          map[string]bool{},
		IsIn: func(metadata map[string]string, digests []string) bool {
			return namesSubject(e, &draft, metadata, digests)
		},
	}
	kind := draft.Kind()
	s.InfersNoOwner = kind == erasure.Finish || kind == erasure.Replay
	for _, session := range e.Sessions {
		s.Sessions = append(s.Sessions, session.Id)
		if isSubject(e, &draft, "session "+session.Id) {
			// The request named this session, so no metadata identifies a subject.
			s.IsIn = nil
		}
	}
	for _, listed := range draft.ToReview {
		s.Shared[listed.ID] = !listed.IsQuote()
	}
	for _, id := range draft.Kept {
		s.Kept[id] = true
	}
	return s
}

// namesSubject reports whether a metadata entry, or one of the digests, names the subject of an erasure.
func namesSubject(e *logpb.Erasure, draft *erasure.Draft, metadata map[string]string, digests []string) bool {
	for key, value := range metadata {
		if isSubject(e, draft, subjectText(key, value)) {
			return true
		}
	}
	return slices.ContainsFunc(digests, func(digest string) bool { return isSubject(e, draft, digest) })
}

// setTasks keeps the ids of some results in the draft.
func (p *erasurePlan) setTasks(results []*pb.DatasetRunItem) {
	var ids pb.PutDatasetRunRequest
	for _, r := range results {
		ids.Items = append(ids.Items, &pb.DatasetRunItem{ItemId: r.ItemId, TraceId: r.TraceId, SpanId: r.SpanId, CallIds: r.CallIds})
	}
	p.draft.Tasks = graph.Encode(&ids)
}

// addOwned adds what a subject owns beyond the sessions that the plan has.
func (p *erasurePlan) addOwned(st *txn.Snapshot, s ownership.Subject) (err error) {
	p.findings, err = ownership.Find(st, s)
	if err != nil {
		return err
	}
	planned := p.sessionIDs()
	p.draft.IncludeShared = s.IncludeShared
	earlier := p.draft.ToReview
	p.toReview = nil
	p.draft.ToReview = nil
	p.draft.ToReviewCount = 0
	var records int64
	for _, f := range p.findings.All {
		if planned[f.ID] {
			continue
		}
		if err := p.addFinding(st, f); err != nil {
			return err
		}
		if isCounted(f) {
			records++
			p.Memories = max(p.Memories, records)
		}
	}
	p.keepListed(earlier)
	if err := p.addTemplates(st); err != nil {
		return err
	}
	p.addMarks()
	p.fitReceipt()
	return nil
}

// addFinding adds one record to the plan.
func (p *erasurePlan) addFinding(st *txn.Snapshot, f *ownership.Finding) error {
	switch {
	case f.Action == ownership.Review:
		p.addToReview(listedRecordOf(f))
	case f.Type == stored.SessionType && len(p.Sessions) >= graph.MaxErasedSessions:
		f.Action = ownership.Review
		f.Reason += ", but the erasure has too many sessions"
		p.addToReview(listedRecordOf(f))
	case f.Type == stored.SessionType:
		return p.add(st, f.Position)
	case f.SessionID != "":
		p.addRevision(f.Created)
		p.draft.HasParts = true
	default:
		p.addRevision(f.Created)
		p.addMark(&p.draft.MemoryDigests, maxMemoryMarks, ownership.RecordMark(f.ID))
		if p.isEmpty() { // a deleted memory's marker is not counted, but must be erased
			p.addPlaceholder()
		}
	}
	return nil
}

// isCounted reports whether a finding counts among the memories of an erasure, as all erased records outside sessions do.
func isCounted(f *ownership.Finding) bool {
	isOutsideSessions := f.SessionID == "" && f.Type != stored.SessionType
	return isOutsideSessions && f.Action != ownership.Review && f.Type != stored.ForgottenType
}

// keepListed lists again the earlier entries that the search cannot find: the quotes, and in a replay all that are undecided.
func (p *erasurePlan) keepListed(earlier []receipt.ListedRecord) {
	keepsAll := p.draft.Kind() == erasure.Replay && !p.draft.Decided
	for _, r := range earlier {
		session := p.findings.ByID[r.Session]
		goesWithSession := session != nil && session.Action == ownership.Erase
		if p.findings.ByID[r.ID] != nil || goesWithSession || r.IsUnread() {
			continue
		}
		if r.IsQuote() || keepsAll {
			p.addToReview(r)
		}
	}
}

func listedRecordOf(f *ownership.Finding) receipt.ListedRecord {
	return receipt.ListedRecord{ID: f.ID, Kind: f.Kind(), Reason: f.Reason, Session: f.SessionID, Shared: f.Shared, OtherUser: f.OtherUser}
}

func (p *erasurePlan) addToReview(r receipt.ListedRecord) {
	p.toReview = append(p.toReview, r)
	p.draft.ToReviewCount++
	if len(p.draft.ToReview) < maxToReview {
		p.draft.ToReview = append(p.draft.ToReview, r)
	}
}

// findNearMisses adds the near misses of a subject to the draft. It runs only when the request is planned, because
// later steps know the subject only by its hashes.
func (p *erasurePlan) findNearMisses(st *txn.Snapshot, s ownership.Subject, key, value string) error {
	misses, err := ownership.NearMisses(s, p.findings, key, value)
	if err != nil {
		return err
	}
	p.addNearMisses(misses)
	if p.callsWithValue != nil {
		for _, spelling := range ownership.Spellings(value) {
			misses, err := ownership.CallNearMisses(st, p.findings, p.callsWithValue(spelling), key, spelling)
			if err != nil {
				return err
			}
			p.addNearMisses(misses)
		}
	}
	misses, err = ownership.UnusedSystemPrompts(st, key, value)
	p.addNearMisses(misses)
	return err
}

// addNearMisses adds the near misses that the draft does not list yet. Beyond maxToReview, it only counts them.
func (p *erasurePlan) addNearMisses(misses []ownership.Finding) {
	seen := map[string]bool{}
	for _, r := range p.draft.NearMisses {
		seen[r.ID] = true
	}
	for _, f := range misses {
		if seen[f.ID] {
			continue
		}
		seen[f.ID] = true
		p.nearMisses = append(p.nearMisses, listedRecordOf(&f))
		p.draft.NearMissCount++
		if len(p.draft.NearMisses) < maxToReview {
			p.draft.NearMisses = append(p.draft.NearMisses, listedRecordOf(&f))
		}
	}
	p.fitReceipt()
}

// nearMissHint describes the first near misses, for the error about a subject that has no records.
func (p *erasurePlan) nearMissHint() (hint string) {
	const maxNamed = 5
	for _, r := range p.draft.NearMisses[:min(len(p.draft.NearMisses), maxNamed)] {
		hint += fmt.Sprintf("; near miss: %s %s %s", r.Kind, r.ID, r.Reason)
	}
	if p.draft.NearMissCount > maxNamed {
		hint += fmt.Sprintf("; `erase --dry-run --deleted` lists the other %d", p.draft.NearMissCount-maxNamed)
	}
	return hint
}

// fitReceipt shortens the lists that a replay does not need, until all fit into a receipt.
func (p *erasurePlan) fitReceipt() {
	for d := &p.draft; len(d.NearMisses)+len(d.ToReview)+len(d.LateDigests) > 0; {
		var encoded logpb.Erasure
		d.Store(&encoded)
		if len(encoded.Receipt)+sessionBytes*len(p.Sessions) <= maxListBytes {
			return
		}
		if len(d.NearMisses) > 0 {
			d.NearMisses = d.NearMisses[:len(d.NearMisses)/2]
			continue
		}
		d.ToReview = d.ToReview[:len(d.ToReview)/2]
		d.LateDigests = d.LateDigests[:len(d.LateDigests)/recorded.MarkBytes/2*recorded.MarkBytes]
		d.DigestsIncomplete = true
	}
}
