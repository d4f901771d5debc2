package dedup

// This file recognizes the answers of imported chats. Their inputs are inferred, and so are not compared.

import (
	"fmt"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

const (
	// MaxSaveDelay is how far the time at which an application saved an answer may be from the time of its recorded
	// call.
	MaxSaveDelay = 5 * time.Minute
	// minUniqueIDBytes is the length from which the id of a message is taken to be unique beyond its conversation.
	minUniqueIDBytes = 16
)

// findAnswer returns the stored response of an answer, or nil. It tries, in order: the response of an earlier import; one
// that agrees with the answer and has its call id, or its position in the session own (which may be nil); and the one
// that the importer proposes.
func findAnswer(d *txn.Draft, c *request.Prepared, own *txn.Session) *pb.Node {
	mayShare := func(n *pb.Node) bool {
		return stored.Call(n) != nil && routing.MayShare(d, c, own, n.SessionId) && !routing.NamesOtherUser(d, n.SessionId, c)
	}
	if n := d.Newest(recorded.CallKey(c.AnswerID, c.Choice)); mayShare(n) {
		return n
	}
	if n := d.Node(c.ResponseID); mayShare(n) && Completes(c, n) {
		return n
	}
	for _, n := range withCallID(d, c) {
		isLive := !recorded.IsFromChat(n)
		sameAnswer := HasModel(n, c.Model) && hasOutput(d, n, c)
		if !mayShare(n) || !sameAnswer {
			continue
		}
		if isLive || hasTimeAndTokens(d, n, c) {
			return n
		}
	}
	n := atPosition(d, c, own)
	// An application's id of a message may differ from the provider's, but two ids from the application must be equal.
	bothHaveIDs := c.CallID != c.AnswerID && !strings.HasPrefix(stored.Call(n).GetCallId(), recorded.DerivedCallPrefix)
	isOtherMessage := bothHaveIDs && recorded.IsFromChat(n)
	isMatch := mayShare(n) && HasModel(n, c.Model) && hasTimeAndTokens(d, n, c)
	if isMatch && !isOtherMessage {
		return n
	}
	if proposed := d.Node(c.ResponseID); mayShare(proposed) && fitsProposal(d, proposed, c) {
		return proposed
	}
	return nil
}

// Completes reports whether a response is an earlier state of an answer. The importer has compared their texts.
func Completes(c *request.Prepared, n *pb.Node) bool {
	isProposed := c.Chat.GetCompletes() && n.GetId() == c.ResponseID
	return isProposed && recorded.IsFromChat(n) && HasModel(n, c.Model) && !stored.HasKey(n, recorded.CallKey(c.AnswerID, c.Choice))
}

// fitsProposal checks the response that the importer proposes. The importer has compared the times, but sees no unmasked text.
func fitsProposal(d *txn.Draft, n *pb.Node, c *request.Prepared) bool {
	call := stored.Call(n)
	text := strings.TrimSpace(n.GetResponse().GetContent())
	// An application's table has neither the reasoning nor the tool calls of an answer.
	isTextReply := c.Reply != nil && len(c.Reply.ToolCalls) == 0
	hasText := isTextReply && text != "" && text == strings.TrimSpace(c.Reply.Text())
	sameOutput := hasText || call.OutputDigest != nil && hasOutput(d, n, c)
	at := stored.FirstTime(c.End, c.Start)
	switch {
	case !sameOutput, !HasModel(n, c.Model), !TokensAgree(request.TokenUsage(c.Usage), recorded.TopLevelTokens(n.GetResponse())):
		return false
	case !recorded.IsFromChat(n):
		return !IsClaimed(n, at)
	case at.IsZero(), call.StartTime == nil:
		first := stored.Call(atPosition(d, c, d.Session(n.SessionId)))
		return first != nil && first.ParentEntryId == call.ParentEntryId
	}
	return true
}

// Claim marks a live call as matched to the answer that was saved at a time, so that an equal answer in another file is
// not merged with it.
func Claim(response *pb.Node, at time.Time) {
	if !at.IsZero() && !recorded.IsFromChat(response) {
		stored.AddKey(response, claimKey(response, time.Time{}))
		stored.AddKey(response, claimKey(response, at))
	}
}

// IsClaimed reports whether a live call is matched to an answer that was saved at another time.
func IsClaimed(response *pb.Node, at time.Time) bool {
	return stored.HasKey(response, claimKey(response, time.Time{})) && !stored.HasKey(response, claimKey(response, at))
}

func claimKey(response *pb.Node, at time.Time) []byte {
	return stored.PlainKey("saved answer", response.Id, fmt.Sprint(at.Unix()))
}

// TokensAgree reports whether two answers have the same input and output counts, as far as both state them.
func TokensAgree(a, b *pb.TokenUsage) bool {
	statesTotal := func(u *pb.TokenUsage) bool { return u.GetTotalTokens() > u.GetPromptTokens()+u.GetCompletionTokens() }
	if (statesTotal(a) || statesTotal(b)) && !countsAgree(a.GetTotalTokens(), b.GetTotalTokens()) {
		return false
	}
	return countsAgree(a.GetPromptTokens(), b.GetPromptTokens()) && countsAgree(a.GetCompletionTokens(), b.GetCompletionTokens())
}

// CompletesTokens reports whether the counts of two answers can be merged without changing one.
func CompletesTokens(a, b *pb.TokenUsage) bool {
	sameCache := countsAgree(a.GetCachedTokens(), b.GetCachedTokens()) && countsAgree(a.GetCacheCreationTokens(), b.GetCacheCreationTokens())
	return TokensAgree(a, b) && sameCache && countsAgree(a.GetReasoningTokens(), b.GetReasoningTokens())
}

func countsAgree(a, b int64) bool { return a == 0 || b == 0 || a == b }

// withCallID returns the responses with the call id of an answer. Short ids recur in unrelated chats, which are left out.
func withCallID(d *txn.Draft, c *request.Prepared) (found []*pb.Node) {
	for n := range d.Lookup(recorded.CallKey(c.CallID, c.Choice), txn.MaxCandidates) {
		isUnique := len(c.CallID) >= minUniqueIDBytes || !recorded.IsFromChat(n)
		if stored.Call(n) != nil && (isUnique || routing.HasSessionKey(d, d.Session(n.SessionId), c)) {
			found = append(found, n)
		}
	}
	return found
}

// atPosition returns the response of a session that has the text of an answer and follows the same messages, or nil.
func atPosition(d *txn.Draft, c *request.Prepared, session *txn.Session) *pb.Node {
	if session == nil || c.OutputDigest == nil {
		return nil
	}
	tree := matching.TreeOf(d, session)
	var entryID string
	var digests [][]byte
	if c.PreviousCallID != "" {
		previous := stored.Call(d.Newest(recorded.CallKey(c.PreviousCallID, 0)))
		if previous.GetOutputDigest() == nil {
			return nil
		}
		entryID = previous.ParentEntryId
		digests = append(digests, previous.OutputDigest)
	}
	for _, turn := range c.Turns {
		digests = append(digests, turn.Digest)
	}
	for _, digest := range digests {
		entryID = tree.Child(entryID, digest).GetId()
		if entryID == "" {
			return nil
		}
	}
	return d.Node(stored.Entry(tree.Child(entryID, c.OutputDigest)).GetNodeId())
}

// hasOutput reports whether a response may have an answer's output. The digests of a session that was imported from another
// cluster are under another key, so its text is compared.
func hasOutput(d *txn.Draft, response *pb.Node, c *request.Prepared) bool {
	if !Differ(stored.Call(response).OutputDigest, c.OutputDigest) {
		return true
	}
	session := d.Session(response.SessionId)
	isForeign := session != nil && (session.Foreign || session.Reindexed)
	if !isForeign || c.Reply == nil {
		return false
	}
	kept := response.GetResponse().GetContent()
	given := c.Reply.Text()
	return kept == given || mask.Covers(kept, given)
}

// HasModel reports whether a response may be of an answer's model. A provider names the release, and a chat often does not.
func HasModel(response *pb.Node, given string) bool {
	model := stored.Model(response)
	if recorded.IsFromChat(response) {
		return model == "" || given == "" || model == given
	}
	return MaySameModel(model, given) || stored.Call(response).RequestedModel == given
}

// hasTimeAndTokens reports whether a response and an answer agree in the time and the token counts that both state.
func hasTimeAndTokens(d *txn.Draft, response *pb.Node, c *request.Prepared) bool {
	tokens := recorded.TopLevelTokens(response.GetResponse()).GetTotalTokens()
	if c.Usage != nil && tokens > 0 && tokens != c.Usage.Prompt+c.Usage.Completion && tokens != c.Chat.GetTotalTokens() {
		return false
	}
	at := stored.FirstTime(c.End, c.Start)
	if at.IsZero() {
		return true
	}
	if recorded.IsFromChat(response) {
		return stored.Call(response).StartTime == nil || d.TimeOf(response).Equal(at)
	}
	return d.TimeOf(response).Sub(at).Abs() <= MaxSaveDelay
}

// CheckAnswer refuses an answer of a chat whose ids belong to another user or model. own is the session of its key, or nil.
// A new answer whose id is stored with the same model is kept, as a likely duplicate.
func (r *Report) CheckAnswer(d *txn.Draft, own *txn.Session) error {
	c := r.call
	if own != nil && routing.NamesOtherUser(d, own.ID, c) {
		return &graph.Error{Kind: graph.Precondition, Message: "the id of the conversation belongs to another user, in session " + own.ID}
	}
	if r.Known != nil || c.IsUnanswered() {
		return nil
	}
	for _, n := range withCallID(d, c) {
		if HasModel(n, c.Model) {
			r.LikelyDuplicateOf = n.Id
		} else if routing.MayShare(d, c, own, n.SessionId) { // two models' results for one test set share their ids
			message := fmt.Sprintf("answer %q is stored with another model, %s", c.CallID, stored.Model(n))
			return &graph.Error{Kind: graph.Precondition, Message: message}
		}
	}
	return nil
}
