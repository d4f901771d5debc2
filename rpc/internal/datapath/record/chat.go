package record

// This file stores what an imported chat has and a live call lacks. The chat "When?", "Noon.", "Thanks" is one call, and a
// message that nothing answers yet. It may also have several users, hand-offs without a tool, and metadata on each message.

import (
	"maps"
	"slices"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// writeUnanswered plans the messages of an input that the session lacks, and no response.
func (w *callWriter) writeUnanswered(c *request.Prepared) {
	w.tree.Reindex()
	screening.HideScopeOfCall(w.draft, w.session, c)
	w.storeInput(c, &pb.ModelCall{})
	linkRecalled(w.draft, w.session, c, w.newMessages)
	routing.ShareSubjects(w.draft, w.session.ID)
}

// addOtherUsers makes the erasure of each user who shares a chat find its session.
func addOtherUsers(d *txn.Draft, session *txn.Session, c *request.Prepared) error {
	for _, user := range c.Chat.GetOtherUsers() {
		if err := routing.AddUser(d, session, user); err != nil {
			return err
		}
	}
	return nil
}

// addDetails gives a new prompt its own metadata, and its own time if that is before the end of its call. details may be nil.
func addDetails(prompt *pb.PromptNode, details *pb.ImportDetails, end time.Time) {
	if at := stored.TimeOrZero(details.GetTime()); at.Unix() > 0 && at.Before(end) {
		prompt.Timestamp = details.Time
	}
	prompt.Metadata.Custom = withMissing(prompt.Metadata.Custom, details.GetMetadata())
}

// withMissing returns a copy of some metadata with the entries that it lacks, or the metadata itself if there are no entries.
func withMissing(metadata, entries map[string]string) map[string]string {
	if len(entries) == 0 {
		return metadata
	}
	all := map[string]string{}
	maps.Copy(all, metadata)
	recorded.AddMissing(all, entries)
	return all
}

// addToolDetails gives the invocations of a response the metadata that they lack.
func (w *callWriter) addToolDetails(response *pb.Node, details []*pb.ImportDetails) {
	ids := response.GetRecording().GetToolInvocationIds()
	for i, id := range ids[:min(len(ids), len(details))] {
		tool := w.draft.Node(id).GetToolInvocation()
		metadata := withMissing(tool.GetMetadata(), details[i].GetMetadata())
		if tool == nil || len(metadata) == len(tool.Metadata) {
			continue
		}
		n := w.draft.Edit(w.draft.Node(id))
		if n == nil {
			w.notes.WarnHeld()
			return
		}
		n.GetToolInvocation().Metadata = metadata
		if w.plugins.Node(n, nil, "tool_calls") {
			w.draft.Put(n, "")
		}
	}
}

// linkTransfers plans the edges from a response to the agents that it hands over to, unless it has them.
func (w *callWriter) linkTransfers(responseID string, agents []string) {
	const transfersTo = pb.EdgeType_EDGE_TYPE_TRANSFERS_TO
	if w.session.Held {
		return
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(agents))) {
		agentID := w.tools.Agent(name)
		agent, isStored, err := w.draft.View.NodeByID(agentID)
		if agentID == "" || !w.draft.OK(err) {
			continue
		}
		isLinked := isStored && hasEdge(w.draft, responseID, transfersTo, agent.Position)
		if !isLinked && !plansEdge(w.draft, responseID, agentID, transfersTo) {
			w.draft.Link(responseID, agentID, transfersTo, nil)
		}
	}
}

func plansEdge(d *txn.Draft, fromID, toID string, t pb.EdgeType) bool {
	return slices.ContainsFunc(d.Steps, func(s *txn.Step) bool {
		e := s.GetLink()
		return e.GetType() == t && e.FromNodeId == fromID && e.ToNodeId == toID
	})
}

// clearEarlierState removes from a response what it has of an answer that was still being written. Its lookup keys derive
// from that text.
func clearEarlierState(d *txn.Draft, n *pb.Node) {
	clearOutput(d, n)
	n.Recording.Keys = nil
	n.Recording.Call.Reports = nil
	if strings.HasPrefix(n.Recording.Call.CallId, recorded.DerivedCallPrefix) {
		n.Recording.Call.CallId = ""
	}
	if !stored.Unstated(n, recorded.FinishField) {
		n.Recording.Unstated = append(n.Recording.Unstated, recorded.FinishField)
	}
}
