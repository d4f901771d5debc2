package ownership

// Memories, dataset items and some scores belong to no session, so they outlive the deletion of one. The memory "Has asthma" may
// name no user, but its source is a message of Ada. This file takes such a record if it names the subject, or derives from her data.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// searchRecords makes one pass over the kinds that have subjects of their own.
func (f *finder) searchRecords() {
	var unmatched int64
	if f.Matcher != nil {
		f.Matcher.Unmatched -= f.unmatchedRecords // this pass may find some of them
		f.unmatchedRecords = 0
		unmatched = f.Matcher.Unmatched
	}
	for n := range f.ownRecords {
		if !f.erases(n.Id) && !f.Kept[n.Id] {
			f.decide(n)
		}
		if stored.KindOf(n.Type).CopiedToCalls {
			taskFinder{f}.noteResult(n)
		}
		if f.Matcher != nil && f.ByID[n.Id] == nil {
			f.Matcher.CountUnmatched(n.Node)
			f.unmatchedRecords = f.Matcher.Unmatched - unmatched
		}
	}
}

// ownRecords yields the records whose subjects are not those of a session.
func (f *finder) ownRecords(yield func(stored.Node) bool) {
	for _, k := range stored.Kinds() {
		if k.Subjects != stored.OwnAndSources {
			continue
		}
		for n := range f.each(f.source.ofKind(k.Type)) {
			if n.Record.Session == 0 && !yield(n) {
				return
			}
		}
	}
}

func (f *finder) isErasedRecord(id string) bool {
	return f.erases(id) || f.Marks[string(RecordMark(id))]
}

func (f *finder) decide(n stored.Node) {
	o := cmp.Or(graph.OriginOf(n.Node), &pb.Origin{})
	found := Finding{ID: n.Id, Type: n.Type, Action: Erase}
	existed := !f.isLater(n.Record.Created)
	isMarked := func(id string) bool { return existed && f.Marks[string(RecordMark(id))] }
	source := slices.IndexFunc(o.SourceIds, func(id string) bool {
		isErasedRecord := f.erases(id) && f.ByID[id].Type != stored.SessionType
		return isErasedRecord || isMarked(id)
	})
	isMarkerOfErased := n.Type == stored.ForgottenType && (source >= 0 || f.isDerived(n, o))
	switch {
	case isMarked(n.Id), existed && f.isNamed(o.Metadata, f.originals(n.Node)...):
		found.Reason = "names the subject"
	case isMarkerOfErased && f.keepsMarker(n.Node):
		return
	case source >= 0 && !stored.IsStoreItem(n.Node):
		found.Reason = "derives from a record of the subject"
		found.SourceID = o.SourceIds[source]
		found.Shared = f.ByID[found.SourceID] != nil && f.ByID[found.SourceID].Shared
	case source < 0 && !f.isDerived(n, o), f.isOfOthersSpan(n.Node, o):
		return
	case stored.IsStoreItem(n.Node) && (f.Shared[n.Id] || f.isShared(n.Node)):
		found.Reason = "a run of the subject wrote this store item, but others wrote or read it too"
		found.Shared = true
		if !f.IncludeShared {
			found.Action = Review
		}
	default:
		found.Reason = "derives from a session, trace or call of the subject"
		found.Shared = slices.ContainsFunc(o.SessionIds, f.hasOtherUser) && !f.findingOfSpan(n.Node, o).Exported()
		if i := slices.IndexFunc(o.SessionIds, f.erases); i >= 0 {
			found.SourceID = o.SessionIds[i]
		}
	}
	f.add(found)
	if n.Type == stored.ItemType {
		f.LateMarks = append(f.LateMarks, recorded.NodeMark(n.Id))
	}
}

// keepsMarker reports whether the marker of a deleted memory stays although its source is erased. It does if its user has other
// chats, and the erasure is not hers as a whole. Without it, what she has withdrawn would return from the copies in those chats.
func (f *finder) keepsMarker(n *pb.Node) bool {
	isOfSessions := f.IsIn == nil
	return (f.IsDecision || isOfSessions) && f.hasRemainingSession(n)
}

// hasRemainingSession reports whether a user of a record has a session that is not erased.
func (f *finder) hasRemainingSession(n *pb.Node) bool {
	if f.sessionsOfUser == nil {
		f.sessionsOfUser = map[string][]string{}
		for s := range f.each(f.source.all(stored.SessionType)) {
			for user := range f.usersOf(s.Node) {
				f.sessionsOfUser[user] = append(f.sessionsOfUser[user], s.Id)
			}
		}
	}
	for user := range f.usersOf(n) {
		if slices.ContainsFunc(f.sessionsOfUser[user], func(id string) bool { return !f.erases(id) }) {
			return true
		}
	}
	return false
}

// hasOtherUser reports whether a session has the words of another user, alone or beside the subject's.
func (f *finder) hasOtherUser(sessionID string) bool {
	return f.isOthers(sessionID) || f.session(sessionID).hasSeveralUsers
}

// contentMarks returns the marks by which a file that names no user is recognized to have an erased memory, or a version of an
// erased dataset item. A generated key is the memory's id, which has a mark already.
func (f *finder) contentMarks() (marks [][]byte) {
	for _, found := range f.All {
		if found.Action != Erase {
			continue
		}
		switch found.Type {
		case stored.MemoryType:
			if m := stored.Memory(f.node(found.ID).Node); m != nil && m.Key != found.ID {
				marks = append(marks, recorded.MemoryMark(f.st.Digester(), m))
			}
		case stored.ItemType:
			if item := f.node(found.ID).GetRecording().GetDatasetItem(); item.GetInput() != "" {
				marks = append(marks, recorded.ChatMark(f.st.Digester(), item.Input, item.ExpectedOutput))
			}
		}
	}
	return marks
}

// originals returns the digests of the masked entries in a record's own metadata.
func (f *finder) originals(n *pb.Node) (digests []string) {
	for _, resolved := range f.st.Digester().ResolveMemory(n) {
		if _, digest, _ := subject.Split(resolved); digest != "" {
			digests = append(digests, digest)
		}
	}
	return digests
}

func (f *finder) digestsOf(n *pb.Node) []string {
	_, digests, err := subject.Entries(f.st.Graph, n)
	f.ok(err)
	return digests
}

func (f *finder) isOwnTrace(id string) bool {
	return id != "" && (f.Marks[string(recorded.TraceMark(id))] || f.Marks[string(recorded.TraceMark(strings.ToLower(id)))])
}

// isDerived reports whether a record has or had a session, a trace or a call of the subject as its source.
func (f *finder) isDerived(n stored.Node, o *pb.Origin) bool {
	if slices.ContainsFunc(o.SessionIds, f.erases) || f.erases(n.Recording.GetDatasetItem().GetSourceResponseId()) {
		return true
	}
	if f.isLater(n.Record.Created) {
		return false
	}
	isOwnCall := func(id string) bool { return f.Marks[string(recorded.CallMark(id))] }
	return f.isOwnTrace(o.TraceId) || slices.ContainsFunc(o.CallIds, isOwnCall) || f.isNamed(nil, f.digestsOf(n.Node)...)
}

// findingOfSpan returns the finding about the one span that a record names as its source, or nil if there is no such span.
func (f *finder) findingOfSpan(n *pb.Node, o *pb.Origin) *Finding {
	item := n.Recording.GetDatasetItem()
	id := cmp.Or(item.GetSourceSpanId(), n.Recording.GetDatasetRunItem().GetSpanId())
	if id == "" || len(o.CallIds) > 0 || item.GetSourceResponseId() != "" {
		return nil
	}
	span, err := recorded.Trace{View: f.st.Graph, ID: o.TraceId}.Span(id)
	if !f.ok(err) || span == nil {
		return nil
	}
	return cmp.Or(f.ByID[span.Id], f.ByID[span.SessionId], &Finding{Action: Keep})
}

// isOfOthersSpan reports whether a record names a trace of the subject, but in it a span that is not the subject's.
func (f *finder) isOfOthersSpan(n *pb.Node, o *pb.Origin) bool {
	span := f.findingOfSpan(n, o)
	return span != nil && span.Action == Keep && f.isOwnTrace(o.TraceId)
}
