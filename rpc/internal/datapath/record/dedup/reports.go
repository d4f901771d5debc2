package dedup

// This file merges the reports that different instrumentations send of one call. compare.go decides whether
// two reports are one call, and evidence.go finds those to compare.

import (
	"cmp"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Report is one report of a call, and what it has in common with the stored ones.
type Report struct {
	// Known is the response that the report completes, or nil if the call is new.
	Known *pb.Node
	// Redundant is an earlier response of the call that must be deleted in favor of Known, or nil.
	Redundant *pb.Node
	// LikelyDuplicateOf is a response that is probably the same call, but cannot be merged with it.
	LikelyDuplicateOf string
	// Merged is set by [Report.AddTo] if the response had only the reports of other reporters.
	Merged bool
	// Unguarded is true if some of the evidence is not a condition of the plan. [Report.FindRacing] must follow the commit.
	Unguarded bool

	call        *request.Prepared
	isContended bool
	// summary is nil if the response has it already. evidenceKeys are the lookup keys that it needs.
	summary      *pb.CallReport
	evidenceKeys [][]byte
	// comparedLanes has the positions that a contended plan read of each lane.
	comparedLanes map[string][]graph.Position
}

// Find is [FindCall] that also finds the report of another instrumentation. With isContended, the plan depends only on
// the strongest evidence.
func Find(d *txn.Draft, c *request.Prepared, own *txn.Session, isContended bool) *Report {
	r := &Report{Known: FindCall(d, c, own), call: c, isContended: isContended}
	if c.Reporter == "" {
		return r
	}
	earlier := reportOf(r.Known, c)
	summary := newReport(d, c, earlier)
	if c.Update == nil && proto.Equal(summary, earlier) {
		return r
	}
	r.summary = summary
	if isContended {
		r.comparedLanes = map[string][]graph.Position{}
	}
	isRunning := c.Update != nil && summary.End == 0
	if !isRunning {
		r.findOtherReporter(d, cmp.Or(own, d.Session(r.Known.GetSessionId())))
	}
	return r
}

func (r *Report) findOtherReporter(d *txn.Draft, own *txn.Session) {
	known := r.Known
	reports := stored.Call(known).GetReports()
	best := r.bestMatch(d, known, own)
	isFromLogs := known != nil && len(reports) == 0 && r.call.Update == nil
	if best.verdict == differentCalls && isFromLogs {
		// Log records do not name the parent of their span, so a nested span may have made a second response.
		if nested := findNested(d, r.call, own); nested != nil && nested.Id != known.Id {
			if isRedundant(d, nested, known) {
				r.Redundant = nested
				return
			}
			best = reportMatch{response: nested, verdict: oneCall}
		}
	}
	earlier := reportOf(known, r.call)
	hasOthers := slices.ContainsFunc(reports, func(other *pb.CallReport) bool { return other != earlier })
	switch {
	case best.verdict == differentCalls, best.verdict == likelySameCall && hasOthers:
	case best.verdict == oneCall && known == nil:
		r.Known = best.response
	case best.verdict == oneCall && !hasOthers && isRedundant(d, known, best.response):
		r.Redundant = known
		r.Known = best.response
	default:
		r.LikelyDuplicateOf = best.response.Id
	}
}

// AddTo gives the first response of the call the report, and the keys by which other reporters find it.
func (r *Report) AddTo(n *pb.Node) {
	if r.summary == nil {
		return
	}
	modelCall := n.Recording.Call
	i := slices.Index(modelCall.Reports, reportOf(n, r.call))
	r.Merged = i < 0 && len(modelCall.Reports) > 0
	if i >= 0 {
		modelCall.Reports[i] = r.summary
	} else if len(modelCall.Reports) < maxReports {
		modelCall.Reports = append(modelCall.Reports, r.summary)
	}
	addEvidenceKeys(n, r.evidenceKeys)
	if r.LikelyDuplicateOf != "" {
		recorded.AddCustom(n, map[string]string{recorded.DuplicateMetadata: r.LikelyDuplicateOf})
	} else if r.Merged {
		delete(n.GetResponse().Metadata.Custom, recorded.DuplicateMetadata)
	}
}

// FindRacing returns a response of the same call that another reporter committed while this report was planned, or nil.
// response is the one that this report has become, or nil.
func (r *Report) FindRacing(d *txn.Draft, response *pb.Node) *pb.Node {
	if len(stored.Call(response).GetReports()) != 1 {
		return nil
	}
	best := r.bestMatch(d, response, d.Session(response.SessionId))
	if best.verdict == differentCalls {
		return nil
	}
	return best.response
}

const (
	// maxReports keeps the keys that identify a response's reports within graph.MaxLookupKeys.
	maxReports        = 4
	reportDigestBytes = 6
)

// checksum is 0 for the empty name.
func checksum(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

// reportOf returns what the reporter of a call has already reported of a response, or nil.
func reportOf(response *pb.Node, c *request.Prepared) *pb.CallReport {
	for _, r := range stored.Call(response).GetReports() {
		if r.Reporter == checksum(c.Reporter) {
			return r
		}
	}
	return nil
}

// isResent reports whether a merged response has this very report. Its texts may be those of another reporter.
func isResent(c *request.Prepared, response *pb.Node) bool {
	r := reportOf(response, c)
	hasSpan := r != nil && len(response.Recording.Call.Reports) > 1 && r.Span == checksum(c.SpanID)
	return hasSpan && r.End != 0 && r.End == stored.FirstTime(c.End, c.Start).UnixNano()
}

// newReport returns the report of a call, with what its reporter sent earlier, which may be nil.
func newReport(d *txn.Draft, c *request.Prepared, earlier *pb.CallReport) *pb.CallReport {
	r := &pb.CallReport{Reporter: checksum(c.Reporter), Span: checksum(c.SpanID), ParentSpan: checksum(c.ParentSpanID)}
	if start := stored.FirstTime(c.Start, c.End); !start.IsZero() && (c.Update == nil || !c.End.IsZero()) {
		r.Start = start.UnixNano()
		r.End = stored.FirstTime(c.End, start).UnixNano()
		r.User = userDigest(d, userOf(c.SessionMetadata), r)
	}
	for i, in := range slices.Backward(c.Turns) {
		if in.Role.IsPrompt() {
			r.Question = in.Digest[:reportDigestBytes]
			if m := in.Message; m.Turn != "" { // other reporters do not know the turn
				m.Turn = ""
				r.Question = d.Digests().Message(m)[:reportDigestBytes]
			}
			// An earlier turn may have been recognized, and then has no text.
			isLastText := i == len(c.Turns)-1 && len(in.Parts) == 1
			r.PlainQuestion = isLastText && isPlain(in.Text()) && !c.Incomplete
			break
		}
	}
	if answer := answerText(c.Reply); answer != "" {
		r.Answer = d.Digests().Sum("answer", answer)[:reportDigestBytes]
		r.PlainAnswer = isPlain(answer) && !c.Incomplete
	}
	if earlier.GetEnd() != 0 {
		r.User = nil // it depends on the earlier times
	}
	if earlier != nil {
		proto.Merge(r, earlier)
	}
	return r
}

// answerText returns the part of an output that libraries agree on: its text without white space, or else its tool
// calls without their ids.
func answerText(output *message.Message) string {
	if output == nil {
		return ""
	}
	words := strings.Fields(output.Text())
	if len(words) == 0 {
		for _, c := range output.ToolCalls {
			words = append(words, keyed.CanonicalArguments(c.Arguments), c.Name)
		}
	}
	return strings.Join(words, "")
}

// isPlain reports whether a text does not begin like JSON, markup, a placeholder or a printed object.
func isPlain(text string) bool {
	const examinedBytes = 32
	return text != "" && !strings.ContainsAny(text[:min(len(text), examinedBytes)], "{[<=_")
}

func userOf(metadata map[string]string) (user string) {
	if subject.HasKeyOwner(metadata) { // another reporter of the call may name its user
		return ""
	}
	for _, key := range subject.UserKeys() {
		user = cmp.Or(user, metadata[key])
	}
	return user
}

// userDigest depends on the time of a report, so that it does not link the calls of a masked user.
func userDigest(d *txn.Draft, user string, r *pb.CallReport) []byte {
	if user == "" {
		return nil
	}
	return d.Digests().Sum("user", user, strconv.FormatInt(r.End, 10))[:reportDigestBytes]
}

// isRedundant reports whether a partial response can be deleted in favor of another response of the same call. Log
// records or the start of a Langfuse generation make such a response. It can be deleted if the other has its texts, and
// no context refers to it.
func isRedundant(d *txn.Draft, partial, other *pb.Node) bool {
	a, b := partial.Recording.Call, other.Recording.Call
	session := d.Session(partial.SessionId)
	hasOnlyInput := len(a.Context) > 0 && len(b.Context) == 0
	if partial.SessionId != other.SessionId || !session.Rearrangeable() || hasOnlyInput {
		return false
	}
	if len(a.Context) == 0 && slices.Equal(a.OutputDigest, b.OutputDigest) {
		return true
	}
	return a.OutputDigest == nil || stored.Entry(matching.TreeOf(d, session).Child(a.ParentEntryId, a.OutputDigest)).GetNodeId() == other.Id
}

// FindChoice returns the stored response of an alternative output, or nil. first is the call's first response, which
// has the ids of the reporter that came first.
func FindChoice(d *txn.Draft, session *txn.Session, c *request.Prepared, first *pb.Node) *pb.Node {
	known := FindCall(d, c, session)
	if r := stored.Call(first); known == nil && len(r.GetReports()) > 1 {
		known = cmp.Or(d.Newest(recorded.ChoiceKey(r.TraceId, r.SpanId, c.Choice)), d.Newest(recorded.CallKey(r.CallId, c.Choice)))
	}
	if known.GetSessionId() != session.ID {
		return nil
	}
	return known
}
