package record

// This file merges the reports that different instrumentations send of one call. reports_compare.go decides whether
// two reports are one call, and reports_index.go finds those to compare.

import (
	"cmp"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// recordCallReporter is the Reporter of every RecordCall request, and so of the SDKs' wrap.
	recordCallReporter = "RecordCall"
	// maxReports keeps the keys that identify a response's reports within graph.MaxLookupKeys.
	maxReports        = 4
	reportDigestBytes = 6
)

func (p *planner) keepsReports() bool { return p.snap.System().FeatureLevel >= txn.ReportLevel }

// checksum is 0 for the empty name.
func checksum(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

// reportOf returns what the reporter of a call has already reported of a response, or nil.
func reportOf(response *pb.Node, c *call) *pb.CallReport {
	for _, r := range stored.Call(response).GetReports() {
		if r.Reporter == checksum(c.Reporter) {
			return r
		}
	}
	return nil
}

// isResent reports whether a merged response has this very report. Its texts may be those of another reporter.
func isResent(c *call, response *pb.Node) bool {
	r := reportOf(response, c)
	return r != nil && len(response.Recording.Call.Reports) > 1 && r.Span == checksum(c.SpanID) &&
		r.End != 0 && r.End == stored.FirstTime(c.End, c.Start).UnixNano()
}

// newReport returns the report of a call, with what its reporter sent earlier, which may be nil.
func (p *planner) newReport(c *call, earlier *pb.CallReport) *pb.CallReport {
	r := &pb.CallReport{Reporter: checksum(c.Reporter), Span: checksum(c.SpanID), ParentSpan: checksum(c.ParentSpanID)}
	if start := stored.FirstTime(c.Start, c.End); !start.IsZero() && (c.Update == nil || !c.End.IsZero()) {
		r.Start = start.UnixNano()
		r.End = stored.FirstTime(c.End, start).UnixNano()
		r.User = p.userDigest(userOf(c.SessionMetadata), r)
	}
	for i, in := range slices.Backward(c.turns) {
		if in.Role.IsPrompt() {
			r.Question = in.digest[:reportDigestBytes]
			if m := in.Message; m.Turn != "" { // other reporters do not know the turn
				m.Turn = ""
				r.Question = p.Message(m)[:reportDigestBytes]
			}
			// An earlier turn may have been recognized, and then has no text.
			r.PlainQuestion = i == len(c.turns)-1 && len(in.Parts) == 1 && isPlain(in.Text()) && !c.Incomplete
			break
		}
	}
	if answer := answerText(c.output); answer != "" {
		r.Answer = p.Sum("answer", answer)[:reportDigestBytes]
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
	for _, key := range subject.UserKeys() {
		user = cmp.Or(user, metadata[key])
	}
	return user
}

// userDigest depends on the time of a report, so that it does not link the calls of a masked user.
func (p *planner) userDigest(user string, r *pb.CallReport) []byte {
	if user == "" {
		return nil
	}
	return p.Sum("user", user, strconv.FormatInt(r.End, 10))[:reportDigestBytes]
}

// findReported is findCall that also finds the report of another instrumentation. It sets the call's report, and the
// result's LikelyDuplicateOf.
func (p *planner) findReported(c *call, own *session) *pb.Node {
	known := p.findCall(c, own)
	if c.Reporter == "" || !p.keepsReports() {
		return known
	}
	earlier := reportOf(known, c)
	report := p.newReport(c, earlier)
	if c.Update == nil && proto.Equal(report, earlier) {
		return known
	}
	c.report = report
	if c.Update != nil && report.End == 0 { // the call is still running
		return known
	}
	own = cmp.Or(own, p.session(known.GetSessionId()))
	best := p.bestMatch(c, known, own)
	if best.verdict == differentCalls && known != nil && len(known.Recording.Call.Reports) == 0 && c.Update == nil {
		// Log records do not name the parent of their span, so a nested span may have made a second response.
		if nested := p.findNested(c, own); nested != nil && nested.Id != known.Id {
			if p.isRedundant(nested, known) {
				c.redundant = nested
				return known
			}
			best = reportMatch{response: nested, verdict: oneCall}
		}
	}
	hasOthers := slices.ContainsFunc(stored.Call(known).GetReports(), func(r *pb.CallReport) bool { return r != earlier })
	switch {
	case best.verdict == differentCalls, best.verdict == likelySameCall && hasOthers:
		return known
	case best.verdict == oneCall && known == nil:
		return best.response
	case best.verdict == oneCall && !hasOthers && p.isRedundant(known, best.response):
		c.redundant = known
		return best.response
	}
	p.result.LikelyDuplicateOf = best.response.Id
	p.result.Warnings = append(p.result.Warnings, recorded.DuplicateWarning(best.response.Id))
	return known
}

// isRedundant reports whether a response that log records or the start of a Langfuse generation made can be deleted in
// favor of another of the same call: that has its texts, and no context refers to it.
func (p *planner) isRedundant(partial, other *pb.Node) bool {
	a, b := partial.Recording.Call, other.Recording.Call
	p.current = p.session(partial.SessionId)
	if partial.SessionId != other.SessionId || !p.current.rearrangeable() || len(a.Context) > 0 && len(b.Context) == 0 {
		return false
	}
	if len(a.Context) == 0 && slices.Equal(a.OutputDigest, b.OutputDigest) {
		return true
	}
	return a.OutputDigest == nil || stored.Entry(p.child(a.ParentEntryId, a.OutputDigest)).GetNodeId() == other.Id
}

// absorb deletes a redundant response, and gives another what only that had.
func (p *planner) absorb(n, redundant *pb.Node) {
	to, from := n.Recording.Call, redundant.Recording.Call
	to.Labels = recorded.LabelsOf(to.Labels).Or(recorded.LabelsOf(from.Labels)).Stored()
	to.Host = message.Host(to.Host, from.Host)
	to.Cost = cmp.Or(to.Cost, from.Cost)
	to.ToolsEntryId = cmp.Or(to.ToolsEntryId, from.ToolsEntryId)
	to.ParametersEntryId = cmp.Or(to.ParametersEntryId, from.ParametersEntryId)
	for _, key := range redundant.Recording.Keys {
		stored.AddKey(n, key)
	}
	if to.PromptName == "" {
		to.PromptName, to.PromptVersion = from.PromptName, from.PromptVersion
	}
	if totalTokens(redundant) > 0 && state(n, usageField) {
		n.GetResponse().TokenUsage = proto.CloneOf(redundant.GetResponse().TokenUsage)
		noteReplaced(n, redundant)
	}
	addCustom(n, redundant.GetResponse().Metadata.Custom)
	p.carryExecutions(n, redundant)
	p.delete(redundant.Id)
}

// addReport gives a response the report of a call, and the keys by which other reporters find it.
func (p *planner) addReport(n *pb.Node, c *call) {
	if c.report == nil || c.choice > 0 {
		return
	}
	if c.redundant != nil {
		p.absorb(n, c.redundant)
	}
	modelCall := n.Recording.Call
	i := slices.Index(modelCall.Reports, reportOf(n, c))
	p.result.Merged = i < 0 && len(modelCall.Reports) > 0
	if i >= 0 {
		modelCall.Reports[i] = c.report
	} else if len(modelCall.Reports) < maxReports {
		modelCall.Reports = append(modelCall.Reports, c.report)
	}
	addEvidenceKeys(n, c.evidenceKeys)
	if id := p.result.LikelyDuplicateOf; id != "" {
		addCustom(n, map[string]string{recorded.DuplicateMetadata: id})
	} else if p.result.Merged {
		delete(n.GetResponse().Metadata.Custom, recorded.DuplicateMetadata)
	}
}

// findChoice returns the stored response of an alternative output, or nil. first is the call's first response, which
// has the ids of the reporter that came first.
func (p *planner) findChoice(c *call, first *pb.Node) *pb.Node {
	known := p.findCall(c, p.current)
	if r := stored.Call(first); known == nil && len(r.GetReports()) > 1 {
		known = cmp.Or(p.newest(recorded.ChoiceKey(r.TraceId, r.SpanId, c.choice)), p.newest(recorded.CallKey(r.CallId, c.choice)))
	}
	if known.GetSessionId() != p.current.ID {
		return nil
	}
	return known
}

// joinSessions moves each RecordCall that completed a span without a session key into the session that it names.
func (b Batch) joinSessions(t *txn.Txn, results []Result) error {
	for i, c := range b.Calls {
		result := &results[i]
		if c.Reporter != recordCallReporter || result.Merge == nil || !result.hasOtherReports {
			continue
		}
		if err := MergeSessions(t, *result.Merge); err != nil {
			return err
		}
		err := t.View(func(snap *txn.Snapshot) error {
			n, err := stored.Decode(snap.Graph.NodeByID(result.NodeID))
			result.SessionID = n.GetSessionId()
			result.PromptID = n.GetResponse().GetPromptId()
			result.ToolInvocationIDs = n.GetRecording().GetToolInvocationIds()
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
