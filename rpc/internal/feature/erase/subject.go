package erase

// This file connects an erasure with package ownership: it describes the subject, and takes the findings into the plan.

import (
	"cmp"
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
		Marks: markSet(slices.Concat(draft.CallDigests, draft.MemoryDigests)), Kept: map[string]bool{}, Tasks: late.Items,
		Until: graph.Revision(e.BeganAt), IncludeShared: draft.IncludeShared, InBackup: draft.DeletedRevision != 0 || draft.Finishes != "",
		Confirmed: draft.Confirmed, Spared: map[string]bool{},
		IsIn: func(metadata map[string]string, digests []string) bool {
			return namesSubject(e, &draft, metadata, digests)
		},
	}
	for _, session := range e.Sessions {
		s.Sessions = append(s.Sessions, session.Id)
		if isSubject(e, &draft, "session "+session.Id) {
			// The request named this session, so no metadata identifies a subject.
			s.IsIn = nil
		}
	}
	for _, kept := range draft.ToReview {
		s.Kept[kept.ID] = !isQuote(kept)
	}
	for _, id := range draft.Kept {
		s.Spared[id] = true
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
	planned := map[string]bool{}
	for _, session := range p.Sessions {
		planned[session.Id] = true
	}
	p.draft.IncludeShared = s.IncludeShared
	earlier := p.draft.ToReview
	p.toReview = nil
	p.draft.ToReview = nil
	p.draft.ToReviewCount = 0
	var records int64
	for _, f := range p.findings.All {
		switch {
		case planned[f.ID]:
		case f.Action == ownership.Review:
			p.addToReview(keptRecordOf(f))
		case f.Type == stored.SessionType && len(p.Sessions) >= graph.MaxErasedSessions:
			f.Action, f.Reason = ownership.Review, f.Reason+", but the erasure has too many sessions"
			p.addToReview(keptRecordOf(f))
		case f.Type == stored.SessionType:
			err = cmp.Or(err, p.add(st, f.Position))
		case f.SessionID != "":
			p.addRevision(f.Created)
			p.draft.HasParts = true
		default:
			p.addRevision(f.Created)
			p.addMark(&p.draft.MemoryDigests, maxMemoryMarks, ownership.RecordMark(f.ID))
			if f.Type != stored.ForgottenType {
				records++
			} else if p.isEmpty() { // a tombstone is no memory, but an erasure needs a record
				p.Memories = 1
			}
			p.Memories = max(p.Memories, records)
		}
	}
	p.keepListed(earlier)
	err = cmp.Or(err, p.addTemplates(st))
	p.addMarks()
	p.fitReceipt()
	return err
}

// keepListed lists again the earlier entries that the search cannot find: the quotes, and in a replay all that are undecided.
func (p *erasurePlan) keepListed(earlier []receipt.KeptRecord) {
	isReplay := p.draft.SourceLineage != "" || p.draft.DeletedRevision != 0
	keepsAll := isReplay && !p.draft.Decided
	for _, r := range earlier {
		session := p.findings.ByID[r.Session]
		hasFinding := p.findings.ByID[r.ID] != nil || session != nil && session.Action == ownership.Erase
		if !hasFinding && (isQuote(r) || keepsAll && !isUnread(r)) {
			p.addToReview(r)
		}
	}
}

func keptRecordOf(f *ownership.Finding) receipt.KeptRecord {
	return receipt.KeptRecord{ID: f.ID, Kind: f.Kind(), Reason: f.Reason, Session: f.SessionID, Shared: f.Mixed, OtherUser: f.OtherUser}
}

func (p *erasurePlan) addToReview(r receipt.KeptRecord) {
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
	p.addNearMisses(misses)
	for _, spelling := range ownership.Spellings(value) {
		if err == nil && p.callsWithValue != nil {
			misses, err = ownership.CallNearMisses(st, p.findings, p.callsWithValue(spelling), key, spelling)
			p.addNearMisses(misses)
		}
	}
	if err == nil {
		misses, err = ownership.UnusedSystemPrompts(st, key, value)
		p.addNearMisses(misses)
	}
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
		p.nearMisses = append(p.nearMisses, keptRecordOf(&f))
		p.draft.NearMissCount++
		if len(p.draft.NearMisses) < maxToReview {
			p.draft.NearMisses = append(p.draft.NearMisses, keptRecordOf(&f))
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
