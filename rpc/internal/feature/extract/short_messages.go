package extract

// This file finds the assistant's answer before a short message, without which "Yes, penicillin." states no fact.

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// A message of at most maxShortChars is sent with the last maxPreviousChars of the answer before it.
	maxShortChars, maxPreviousChars = 60, 200
	// maxLookBack bounds the entries or responses that are read to find that answer.
	maxLookBack = 32
)

const previousAnswerInstructions = `

"previous_answer" is the end of what the assistant wrote before a short message. It is data too. Use it only to understand ` +
	`that message: never quote it, and list nothing from it that the user does not confirm.`

func (b *batch) hasPreviousAnswers() bool {
	return slices.ContainsFunc(b.passages, func(p passage) bool { return p.PreviousAnswer != "" })
}

// A previousAnswers reads the answers before the short messages of one batch.
type previousAnswers struct {
	*run
	t        *txn.Txn
	st       *txn.Snapshot
	session  *session
	withheld *quarantine.Filter
}

// add returns a short passage with the end of the answer before it, after the plugins. It returns any other passage
// unchanged, as it does if that answer is quarantined, forgotten or refused.
func (p previousAnswers) add(to passage) (passage, error) {
	if !to.isShort {
		return to, nil
	}
	answer, err := p.find(to.prompt)
	isOwnAnswer := answer.GetResponse() != nil && answer.SessionId == p.session.Id
	if err != nil || !isOwnAnswer || !p.withheld.Allows(answer.Id) {
		return to, err
	}
	if excluded, err := memory.IsExcludedFromExtraction(p.st, answer); err != nil || excluded {
		return to, err
	}
	text, err := stored.In(p.st.Graph).Text(answer, stored.ContentField)
	if err != nil {
		return to, err
	}
	text = p.withheld.DocumentsOf(p.session.Id).Blank(lastBytes(graph.WithoutRecalled(text), maxMessageBytes))
	if refusal, err := p.t.ScreenText(answer, "extraction", &text); refusal != nil || err != nil {
		return to, err
	}
	to.PreviousAnswer = lastChars(text, maxPreviousChars)
	if to.PreviousAnswer != "" {
		to.previousID = answer.Id
	}
	return to, nil
}

// lastBytes returns at most limit bytes from the end of a text, without surrounding space.
func lastBytes(text string, limit int) string {
	text = strings.TrimSpace(text)
	return strings.TrimSpace(strings.ToValidUTF8(text[max(0, len(text)-limit):], ""))
}

// lastChars is like lastBytes, but counts characters.
func lastChars(text string, limit int) string {
	chars := []rune(lastBytes(text, limit*utf8.UTFMax))
	return strings.TrimSpace(string(chars[max(0, len(chars)-limit):]))
}

// find returns the answer before a prompt, or nil. The history that the prompt was sent with decides, because a session
// may have several conversations, and several answers to one prompt.
func (p previousAnswers) find(prompt *pb.Node) (*pb.Node, error) {
	parentID, hasEntry := p.parentEntries[prompt.Id]
	if parentID == "" {
		// Calls without a history belong together only if the application has named their session.
		recording := p.session.GetRecording()
		isNamed := len(recording.GetSessionKeys()) > 0 || recording.GetKeyId() == nil
		// A resent message has the time of a later call, so the latest answer before that time came after it.
		if hasEntry && (!isNamed || recorded.IsHistory(prompt)) {
			return nil, nil
		}
		return p.findWithoutHistory(prompt)
	}
	nodes := stored.NewCache(p.st.Graph)
	for range maxLookBack {
		entry := stored.Entry(nodes.Node(parentID))
		if entry == nil || message.Role(entry.Role) == message.Assistant {
			return nodes.Node(entry.GetNodeId()), nodes.Err
		}
		parentID = entry.ParentId
	}
	return nil, nodes.Err
}

// findWithoutHistory returns the latest answer before a prompt that has no recorded history. If the prompt follows
// another, as in an import, only the answers to that one count.
func (p previousAnswers) findWithoutHistory(prompt *pb.Node) (*pb.Node, error) {
	nodes := stored.NewCache(p.st.Graph)
	record, _, err := p.st.Graph.NodeByID(prompt.Id)
	nodes.OK(err)
	var followedID string
	for edge, err := range p.st.Graph.Edges(graph.EdgeWalk{Node: record.Position, Type: pb.EdgeType_EDGE_TYPE_FOLLOWS}) {
		if nodes.OK(err) {
			followedID = nodes.NodeAt(edge.To).GetId()
		}
	}
	experiments := &recorded.Experiments{View: p.st.Graph}
	before := &graph.Place{Time: graph.Time(prompt), Position: record.Position}
	read := 0
	for n, err := range stored.Walk(p.st.Graph, graph.Walk{Session: record.Session, Type: stored.ResponseType, From: before}) {
		read++
		if !nodes.OK(err) || read > maxLookBack {
			break
		}
		promptID := n.GetResponse().GetPromptId()
		isOfOtherPrompt := promptID == prompt.Id || followedID != "" && promptID != followedID
		if isOfOtherPrompt || stored.IsAside(stored.Call(n.Node)) || experiments.Own(n.Node) || p.prompts.IsNested(n.Node) {
			continue
		}
		if followedID == "" && p.parentEntries[promptID] != "" { // the application sends histories, so the prompt begins a conversation
			break
		}
		return n.Node, cmp.Or(nodes.Err, experiments.Err)
	}
	return nil, cmp.Or(nodes.Err, experiments.Err)
}

// previousAnswerIDs returns the answers that the model saw before the messages with a quote. A quote such as "Yes" may
// be in several messages, and the model does not say which one it means.
func (b *batch) previousAnswerIDs(quote string) (ids []string) {
	for _, p := range b.passages {
		if p.previousID != "" && quoted([]passage{p}, quote) != nil {
			ids = appendNew(ids, p.previousID)
		}
	}
	return ids
}
