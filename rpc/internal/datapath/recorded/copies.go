package recorded

// An application sends "<documents> Which snack?" and gets "Oat bars". Its next call has "Which snack?" and "Oat bars" as
// history, perhaps under a new session key. That history matches no stored path, so both messages are stored again. Such
// a copy has no call, and only its original shows what the model was given. This file finds the originals.

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// Bounds of the search for originals.
const (
	// MaxEqualAnswers bounds the newest answers that are read under an [AnswerKey]. Only a stock answer has more.
	MaxEqualAnswers = 32
	// maxTurnsBack bounds the turns before a copy that are compared with it.
	maxTurnsBack = 4
	// maxLeadingCopies bounds the answers that are read to find the end of the history with which a session begins.
	maxLeadingCopies = 200
	// maxCallsBefore bounds the calls that may precede that history.
	maxCallsBefore  = 4
	maxEarlierChats = 32
)

// plainText returns the text of a turn without recalled blocks and differences of white space.
func plainText(turn *pb.Node) string {
	text := graph.WithoutRecalled(turn.GetPrompt().GetContent() + turn.GetResponse().GetContent())
	return strings.Join(strings.Fields(text), " ")
}

// AnswerKey returns the lookup key of a user's answers with the text of one, whether they are originals or copies. It is
// nil for an answer without text.
func AnswerKey(d subject.Digester, user string, answer *pb.Node) []byte {
	text := plainText(answer)
	if text == "" {
		return nil
	}
	return d.Sum("answer", user, text)[:graph.LookupKeyBytes]
}

// AnswerKeys returns the keys under which a session's answer may have equals: that of its user, and that of the answers
// whose user was not known yet when they were recorded.
func AnswerKeys(d subject.Digester, session, answer *pb.Node) (keys [][]byte) {
	for _, user := range slices.Compact([]string{UserName(session), ""}) {
		if key := AnswerKey(d, user, answer); key != nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// IsSameQuestion reports whether two prompts, which may be nil, are one message with and without the text that an
// application added for one call.
func IsSameQuestion(a, b *pb.Node) bool {
	first, second := plainText(a), plainText(b)
	if first == "" || second == "" {
		return false
	}
	return strings.Contains(first, second) || strings.Contains(second, first)
}

func isSameTurn(turn, other *pb.Node) bool {
	if turn.GetPrompt() != nil {
		return IsSameQuestion(turn, other)
	}
	text := plainText(turn)
	return text != "" && text == plainText(other)
}

// Copies relates the resent turns of one snapshot to their originals. Its cache also has archived nodes, without their
// texts. Check Err after using it.
type Copies struct {
	*stored.Cache
	digester subject.Digester
	// These cache the methods Originals and resentFrom.
	originals map[string][]*pb.Node
	sources   map[string][]string
}

// NewCopies returns the reader for a snapshot.
func NewCopies(v graph.View, d subject.Digester) *Copies {
	return &Copies{Cache: stored.NewCache(WithRemnants(v)), digester: d, originals: map[string][]*pb.Node{}, sources: map[string][]string{}}
}

// Originals returns the recorded turns of which a turn may be a copy. None of them is a copy itself.
func (c *Copies) Originals(turn *pb.Node) []*pb.Node {
	if !IsHistory(turn) || turn.GetPrompt() == nil && turn.GetResponse() == nil {
		return nil
	}
	originals, known := c.originals[turn.Id]
	if !known {
		originals = c.findOriginals(turn)
		c.originals[turn.Id] = originals
	}
	return originals
}

func (c *Copies) findOriginals(turn *pb.Node) []*pb.Node {
	rec, found, err := c.View.NodeByID(turn.Id)
	if !c.OK(err) || !found {
		return nil
	}
	n := stored.Node{Node: turn, Record: rec}
	if near := c.originalsJustBefore(n); len(near) > 0 {
		return near
	}
	if turn.GetPrompt() != nil {
		return c.originalPrompts(n)
	}
	return c.originalAnswers(turn)
}

// originalsJustBefore finds the original in the usual place. It needs no key, which a call lacks if a release before
// 0.11.0 or another cluster recorded it.
func (c *Copies) originalsJustBefore(turn stored.Node) (originals []*pb.Node) {
	read := 0
	for e, err := range c.View.Walk(graph.Walk{Session: turn.Record.Session, Type: turn.Type, From: new(placeOfNode(turn))}) {
		if !c.OK(err) || read == maxTurnsBack {
			break
		}
		read++
		earlier := c.NodeAt(e.Position)
		if !IsHistory(earlier) && isSameTurn(turn.Node, earlier) {
			originals = append(originals, earlier)
		}
	}
	return originals
}

// originalAnswers returns the recorded answers with the text of a copy. If some answer its question, it returns only those.
func (c *Copies) originalAnswers(answer *pb.Node) []*pb.Node {
	var all, ofSameQuestion []*pb.Node
	question := c.Node(answer.GetResponse().GetPromptId())
	for _, other := range c.equalAnswers(answer) {
		if IsHistory(other) {
			continue
		}
		all = append(all, other)
		if IsSameQuestion(question, c.Node(other.GetResponse().GetPromptId())) {
			ofSameQuestion = append(ofSameQuestion, other)
		}
	}
	if len(ofSameQuestion) > 0 {
		return ofSameQuestion
	}
	return all
}

// originalPrompts finds the originals of a prompt through those of its answer. An archived prompt has no text to compare,
// so it counts only if the answer has no other original.
func (c *Copies) originalPrompts(prompt stored.Node) (originals []*pb.Node) {
	for _, answer := range adjacent(c.Cache, prompt, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, true) {
		answers := c.Originals(answer.Node)
		for _, original := range answers {
			asked := c.Node(original.GetResponse().GetPromptId())
			isOnlyCandidate := len(answers) == 1 && asked.GetRecording().GetArchived() != nil
			if !IsHistory(asked) && (isOnlyCandidate || IsSameQuestion(asked, prompt.Node)) {
				originals = append(originals, asked)
			}
		}
	}
	return originals
}

// FirstAnswer returns the answer to a prompt that was stored first, or nil.
func (c *Copies) FirstAnswer(prompt *pb.Node) *pb.Node {
	rec, found, err := c.View.NodeByID(prompt.GetId())
	if !c.OK(err) || !found {
		return nil
	}
	for e, err := range c.View.Edges(graph.EdgeWalk{Node: rec.Position, Incoming: true, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO}) {
		c.OK(err)
		return c.NodeAt(e.From)
	}
	return nil
}

// CopiesOf returns the copies of an answer, without those that may have another original, as a stock answer's do.
func (c *Copies) CopiesOf(answer *pb.Node) []*pb.Node {
	if answer.GetResponse() == nil || IsHistory(answer) {
		return nil
	}
	return slices.DeleteFunc(c.equalAnswers(answer), func(other *pb.Node) bool {
		originals := c.Originals(other)
		return len(originals) != 1 || originals[0].Id != answer.Id
	})
}

// ResentAnswersTo returns the copies of all answers to a prompt, of which the first may only call a tool. An imported
// answer has no key, so a copy without a known original counts if it follows the same question, or is archived.
func (c *Copies) ResentAnswersTo(prompt *pb.Node) (copies []*pb.Node) {
	rec, found, err := c.View.NodeByID(prompt.GetId())
	if !c.OK(err) || !found {
		return nil
	}
	for _, answer := range adjacent(c.Cache, stored.Node{Node: prompt, Record: rec}, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, true) {
		copies = append(copies, c.CopiesOf(answer.Node)...)
		for _, other := range c.equalAnswers(answer.Node) {
			lacksOriginal := IsHistory(other) && len(c.Originals(other)) == 0
			mayHaveQuestion := stored.IsArchived(other) || IsSameQuestion(prompt, c.Node(other.GetResponse().GetPromptId()))
			if lacksOriginal && mayHaveQuestion {
				copies = append(copies, other)
			}
		}
	}
	return copies
}

// equalAnswers returns the newest originals and copies with the text of an answer, except those of other users.
func (c *Copies) equalAnswers(answer *pb.Node) (equal []*pb.Node) {
	keys := AnswerKeys(c.digester, c.Node(answer.SessionId), answer)
	if answer.GetRecording().GetArchived() != nil { // it has no text, but has kept its key
		keys = answer.Recording.Keys
	}
	for _, key := range keys {
		read := 0
		for at, err := range c.View.Lookup(0, key) {
			if !c.OK(err) || read == MaxEqualAnswers {
				break
			}
			read++
			other := c.NodeAt(at)
			if other.GetResponse() != nil && !c.haveOtherUsers(answer.SessionId, other.SessionId) {
				equal = append(equal, other)
			}
		}
	}
	return equal
}

func (c *Copies) haveOtherUsers(a, b string) bool {
	return a != b && c.usersOf(a).Differ(c.usersOf(b))
}

func (c *Copies) usersOf(sessionID string) subject.Users {
	metadata, digests, err := subject.Entries(c.View, c.Node(sessionID))
	c.OK(err)
	return c.digester.Users(metadata, digests)
}

// Conversation returns the id of a session, and then those of the sessions whose history it repeats, directly or not.
func (c *Copies) Conversation(sessionID string) []string {
	ids := []string{sessionID}
	for i := 0; i < len(ids); i++ {
		for _, id := range c.resentFrom(ids[i]) {
			if len(ids) < maxEarlierChats && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// resentFrom returns the session that a session continues, or else the sessions of the first and the last answer of the
// history with which it begins.
func (c *Copies) resentFrom(sessionID string) []string {
	if previous := ContinuedSession(c.Node(sessionID)); previous != "" {
		return []string{previous}
	}
	ids, known := c.sources[sessionID]
	if known {
		return ids
	}
	if history := c.LeadingCopies(sessionID, stored.ResponseType); len(history) > 0 {
		for _, original := range slices.Concat(c.Originals(history[len(history)-1]), c.Originals(history[0])) {
			ids = append(ids, original.SessionId)
		}
	}
	c.sources[sessionID] = ids
	return ids
}

// LeadingCopies returns the prompts or the answers with text of the history with which a session begins. A few calls may
// come before it, such as the steps of a workflow.
func (c *Copies) LeadingCopies(sessionID string, kind pb.NodeType) (history []*pb.Node) {
	session, found, err := c.View.NodeByID(sessionID)
	if !c.OK(err) || !found {
		return nil
	}
	callsBefore := 0
	for e, err := range c.View.Walk(graph.Walk{Session: session.Position, Type: kind, OldestFirst: true}) {
		if !c.OK(err) || len(history) == maxLeadingCopies {
			break
		}
		turn := c.NodeAt(e.Position)
		switch {
		case !IsHistory(turn) && (len(history) > 0 || callsBefore == maxCallsBefore):
			return history
		case !IsHistory(turn):
			callsBefore++
		case turn.GetPrompt().GetContent()+turn.GetResponse().GetContent() != "":
			history = append(history, turn)
		}
	}
	return history
}
