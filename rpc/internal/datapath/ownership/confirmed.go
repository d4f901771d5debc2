package ownership

// No link leads to a record that was only listed, such as a call that writes a title for Ada's chat. Once an operator has decided
// to erase it, a second search must therefore start from its id. This file adds such records.

import (
	"maps"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const confirmedReason = "was listed, and is not kept"

// A confirmedFinder adds [Subject.Confirmed] to a search.
type confirmedFinder struct{ *finder }

func (f confirmedFinder) addConfirmed() {
	for _, sessionID := range slices.Sorted(maps.Keys(f.Confirmed)) {
		ids := f.Confirmed[sessionID]
		if sessionID != "" && stored.IsEvicted(f.session(sessionID).archive) {
			f.addConfirmedArchive(f.session(sessionID), ids)
			continue
		}
		for _, id := range ids {
			switch n := f.node(id); {
			case n.Node == nil || f.isLater(n.Record.Created) && sessionID == "":
			case n.SessionId != "" && n.Type == stored.ScoreType:
				f.addMember(Finding{ID: id, Type: n.Type, SessionID: n.SessionId, Action: Erase, Reason: confirmedReason})
			case n.SessionId != "":
				f.addCopy(recorded.MemberOf(n))
			default:
				f.add(Finding{ID: id, Type: n.Type, Action: Erase, Reason: confirmedReason})
				f.LateMarks = append(f.LateMarks, recorded.NodeMark(id))
			}
		}
	}
}

// addConfirmedArchive decides about a session that was archived after some of its members were listed. An archive cannot
// lose single members, so one that has other work is listed in turn.
func (f confirmedFinder) addConfirmedArchive(s *session, ids []string) {
	var hasConfirmed, losesWork, hasOthers bool
	complete := f.eachMember(s, func(n stored.Node) {
		isConfirmed := slices.Contains(ids, n.Id)
		hasConfirmed = hasConfirmed || isConfirmed
		losesWork = losesWork || isConfirmed && isWork(n.Node)
		hasOthers = hasOthers || !isConfirmed && isWork(n.Node)
	})
	switch {
	case complete && !hasConfirmed:
	case complete && losesWork && !hasOthers:
		f.addDerivedSession(s, confirmedReason, "")
	default:
		f.reviewShared(s, "was archived with a listed record, which cannot be erased alone")
	}
}

// usersOf returns the users that a session or a record outside sessions names.
func (f *finder) usersOf(n *pb.Node) subject.Users {
	metadata, digests, err := subject.Entries(f.st.Graph, n)
	f.ok(err)
	return f.st.Digester().Users(metadata, digests)
}

// UserOf returns the user that a session or a record outside sessions names, "(unknown)" if it has only a digest, or "".
func UserOf(st *txn.Snapshot, n *pb.Node) (string, error) {
	metadata, digests, err := subject.Entries(st.Graph, n)
	for _, key := range subject.UserKeys() {
		if metadata[key] != "" {
			return metadata[key], err
		}
	}
	if len(st.Digester().Users(metadata, digests)) > 0 {
		return "(unknown)", err
	}
	return "", err
}
