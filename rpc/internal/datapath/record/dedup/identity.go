package dedup

import (
	"slices"
	"strconv"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// IdentityKeys returns the lookup keys of a call: exact for its span, and byID for its call id. A key is nil if the
// call lacks that id. A call with neither is identified by its entire content.
func IdentityKeys(d *txn.Draft, c *request.Prepared) (exact, byID []byte) {
	if c.CallID != "" {
		byID = recorded.CallKey(c.CallID, c.Choice)
	}
	choice := strconv.Itoa(c.Choice)
	switch {
	case c.IsFromChat():
		exact = recorded.CallKey(c.AnswerID, c.Choice)
	case c.SpanID != "":
		exact = c.ChoiceKey(c.SpanID)
	case c.CallID == "":
		exact = d.Digests().Sum("content", c.SessionKey, c.SessionID, c.Service, c.TraceID, c.PreviousCallID, c.Model, c.Error, choice,
			string(c.InputDigest), string(c.OutputDigest), message.JSONText(c.Usage),
			stored.Timestamp(c.Start).AsTime().String(), stored.Timestamp(c.End).AsTime().String())
	}
	return exact, byID
}

// FindCall returns the response of an earlier report of a call, or nil. own is the session that the call names.
func FindCall(d *txn.Draft, c *request.Prepared, own *txn.Session) *pb.Node {
	if c.IsFromChat() {
		return findAnswer(d, c, own)
	}
	exact, byID := IdentityKeys(d, c)
	onlyContent := c.CallID == "" && c.SpanID == "" && c.Keyless()
	for i, key := range [][]byte{exact, byID} {
		if key == nil {
			continue
		}
		for n := range d.Lookup(key, txn.MaxCandidates) {
			if onlyContent && routing.NamesOtherUser(d, n.SessionId, c) {
				continue
			}
			isExact := i == 0
			mayHaveOtherKey := isExact && c.Rekeyed
			if n.GetResponse() == nil || n.Recording.Call == nil {
				continue
			}
			if !mayHaveOtherKey && !routing.MayShare(d, c, own, n.SessionId) {
				continue
			}
			consistent := !isOtherAttempt(c, n, isExact)
			if isExact {
				consistent = consistent && !hasOtherID(n, byID)
			} else {
				consistent = consistent && !contradicts(d, c, n) && !areTotalAndStep(d, c, n)
			}
			if consistent || isResent(c, n) {
				return n
			}
		}
	}
	if n := findByRequest(d, c, own); n != nil {
		return n
	}
	return findNested(d, c, own)
}

// RequestKey returns the lookup key of the call's request id, or nil.
func RequestKey(c *request.Prepared) []byte {
	if c.RequestID == "" {
		return nil
	}
	return recorded.CallKey(c.RequestID, c.Choice)
}

// findByRequest returns the response whose call id is the call's request id, or nil.
func findByRequest(d *txn.Draft, c *request.Prepared, own *txn.Session) *pb.Node {
	if c.RequestID == "" {
		return nil
	}
	for n := range d.Lookup(RequestKey(c), txn.MaxCandidates) {
		if stored.Call(n).GetCallId() == c.RequestID && routing.MayShare(d, c, own, n.SessionId) {
			return n
		}
	}
	return nil
}

// hasOtherID reports whether a response has a call id, and no report gave it the id whose lookup key is byID. Calls can
// share a span: a log record that is emitted when a stream ends has the id of the span around the call.
func hasOtherID(response *pb.Node, byID []byte) bool {
	return byID != nil && response.Recording.Call.CallId != "" && !stored.HasKey(response, byID)
}

// ChildKey returns the lookup key of the calls whose spans are directly below a span.
func ChildKey(c *request.Prepared, spanID string) []byte {
	return stored.PlainKey("child", c.TraceID, spanID, strconv.Itoa(c.Choice))
}

// findNested returns the response of the model span directly above or below the call's, if the two are one call: a
// framework and the client library that it calls both report it, often without an id.
func findNested(d *txn.Draft, c *request.Prepared, own *txn.Session) *pb.Node {
	if c.SpanID == "" {
		return nil
	}
	same := func(n *pb.Node) bool {
		isCandidate := n.GetResponse() != nil && n.Recording.Call != nil && routing.MayShare(d, c, own, n.SessionId)
		if !isCandidate {
			return false
		}
		return agrees(c, n) && !isPairedElsewhere(c, n) && !areTotalAndStep(d, c, n)
	}
	if c.ParentSpanID != "" {
		if n := d.Newest(c.ChoiceKey(c.ParentSpanID)); same(n) && !stored.HasKey(n, ChildKey(c, c.ParentSpanID)) {
			return n
		}
	}
	for n := range d.Lookup(ChildKey(c, c.SpanID), txn.MaxCandidates) {
		if same(n) {
			return n
		}
	}
	return nil
}

// agrees reports whether the response of a nested span may be that of the call. Libraries format one output differently
// and some invent ids, so equal token counts are enough. A failed attempt is not the call that succeeded.
func agrees(c *request.Prepared, response *pb.Node) bool {
	earlier := response.Recording.Call
	tokens := recorded.TopLevelTokens(response.GetResponse())
	if c.Update != nil && (c.OutputDigest == nil || earlier.OutputDigest == nil) { // parts of two calls would always agree
		return false
	}
	if c.Usage != nil && tokens.GetTotalTokens() > 0 {
		sameTokens := c.Usage.Prompt == tokens.PromptTokens && c.Usage.Completion == tokens.CompletionTokens
		sameOutput := c.OutputDigest != nil && slices.Equal(c.OutputDigest, earlier.OutputDigest)
		return sameTokens || sameOutput // one of the counts is an estimate
	}
	if c.OutputDigest != nil && earlier.OutputDigest != nil {
		return slices.Equal(c.OutputDigest, earlier.OutputDigest)
	}
	idsFit := c.CallID == "" || earlier.CallId == "" || c.CallID == earlier.CallId
	return stored.EndedInError(response) == (c.Error != "") && idsFit
}

// isOtherAttempt reports whether a call and a response with its id, or with its span (sameSpan), are a failed attempt and
// a retry that succeeded. Those are two calls.
func isOtherAttempt(c *request.Prepared, response *pb.Node, sameSpan bool) bool {
	earlier := response.Recording.Call
	succeeds := c.Error == "" && c.Reply != nil
	succeeded := !stored.EndedInError(response) && earlier.OutputDigest != nil
	failed := stored.EndedInError(response) && earlier.OutputDigest == nil && succeeds
	fails := c.Error != "" && c.Reply == nil && succeeded
	isRetry := failed || fails
	switch {
	case sameSpan: // a report without an input only completes another
		hasInputs := len(c.Turns) > 0 && earlier.InputCount > 0
		return isRetry && c.SharedSpan && hasInputs
	case c.SpanID == "" || c.SharedSpan:
		return isRetry
	}
	// A span that failed but has output tokens reports a call that the model answered, as when its output did not parse.
	failedUnanswered := failed && response.GetResponse().GetTokenUsage().GetCompletionTokens() == 0
	failsUnanswered := fails && (c.Usage == nil || c.Usage.Completion == 0)
	return failedUnanswered || failsUnanswered
}

// contradicts reports whether a response with the call's id is of another call. Some local model servers and mocks
// reuse ids. Two instrumentors may format one input differently, so for spans only its length is compared.
func contradicts(d *txn.Draft, c *request.Prepared, response *pb.Node) bool {
	earlier := response.Recording.Call
	if recorded.IsFromChat(response) {
		return Differ(earlier.OutputDigest, c.OutputDigest) || !MaySameModel(stored.Model(response), c.Model)
	}
	if areLogsOfTwoModels(d, c, response) {
		return true
	}
	if earlier.InputCount > 0 && len(c.Turns) > 0 && int(earlier.InputCount) != len(c.Turns) {
		return true
	}
	if s := d.Session(response.SessionId); s == nil || s.Foreign {
		return s == nil
	}
	neitherIsSpan := c.SpanID == "" && earlier.SpanId == ""
	otherInput := neitherIsSpan && Differ(earlier.InputDigest, c.InputDigest)
	return otherInput || Differ(earlier.OutputDigest, c.OutputDigest)
}

// areLogsOfTwoModels reports whether a call and a response were both imported, and state different models. Live reports are
// not compared, because a gateway and its client may have different names for one model.
func areLogsOfTwoModels(d *txn.Draft, c *request.Prepared, response *pb.Node) bool {
	if c.SessionMetadata[recorded.ImportFormatMetadata] == "" {
		return false
	}
	return stored.ImportFormat(d.Node(response.SessionId)) != "" && !HasModel(response, c.Model)
}

// WasStoredWithoutSteps reports whether a call's own reporter has stored its output with only the top-level counts, as
// releases up to 0.8.0 did. Sending such a call again changes no total.
func WasStoredWithoutSteps(response *pb.Node, c *request.Prepared) bool {
	if !c.AddsSteps() || c.Amendment || stored.Call(response).GetOutputDigest() == nil {
		return false
	}
	kept := response.GetResponse().GetTokenUsage()
	hasTopLevel := kept.GetPromptTokens() == c.Usage.Prompt && kept.GetCompletionTokens() == c.Usage.Completion // both may be 0
	return hasTopLevel && !stored.Unstated(response, recorded.UsageField) && reportOf(response, c) != nil
}

// Differ reports whether two digests are known and unequal.
func Differ(a, b []byte) bool { return a != nil && b != nil && !slices.Equal(a, b) }
