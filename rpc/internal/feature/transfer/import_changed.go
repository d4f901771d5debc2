package transfer

// An import never changes a stored session. Say Monday's export of Ada's session was imported, and Tuesday's export shows that
// Bob has written in it since. His messages would join a session that names only Ada, so her recall would have them, and his
// erasure would miss them. This file refuses such a session, and the importer then leaves out its members.

import (
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// refuseChangedSession fails if an imported session has a user or the private mark, and the stored one lacks that. users are
// the digests of the users that its description names.
func refuseChangedSession(st *txn.Snapshot, old, imported *pb.Node, d description, users []string) error {
	digester := st.Digester()
	had, digests, err := subject.Entries(st.Graph, old)
	if err != nil {
		return err
	}
	wasShared, err := digester.HasSeveralUsers(st.Graph, old)
	if err != nil {
		return err
	}
	session := imported.GetSession()
	known := digester.Users(had, digests)
	isNew := func(user string) bool { return !known[user] }
	gainsUser := slices.ContainsFunc(users, isNew)
	isShared := false
	for _, key := range subject.UserKeys() {
		value := session.Metadata[key]
		if value == "" || mask.In(value) {
			continue
		}
		gainsUser = gainsUser || isNew(digester.Digest(key, value))
		isShared = isShared || digester.HasSeveral(session.Metadata, string(digester.Imported(session, d.lost, "")), key)
	}
	becomesPrivate := stored.HasPrivateMark(session.Metadata) && !stored.HasPrivateMark(had)
	becomesShared := isShared && !wasShared
	if !gainsUser && !becomesPrivate && !becomesShared {
		return nil
	}
	return &graph.Error{
		Kind: graph.Exists, Reason: recorded.ReasonSessionDiffers, ResourceType: "session", ResourceName: old.Id,
		Message: fmt.Sprintf("session %s has gained a user or become private since it was imported: delete it, and import it again", old.Id),
	}
}
