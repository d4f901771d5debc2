package evaluate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/uploads"
)

// judgeSource marks the scores that a judge may replace.
const judgeSource = "judge"

// A scorer judges single traces or sessions.
type scorer struct {
	runner
	TrafficOptions
	traces           graphgrpc.TraceServiceClient
	scores           graphgrpc.ScoreServiceClient
	judge            modelJudge
	reviewDefinition *pb.ScoreDefinition
	report           TrafficReport
	// batch is empty unless a check is running.
	batch checkBatch
}

// traceScores are the scores of a trace or a session that concern a judge.
type traceScores struct {
	own     *pb.Score
	reviews []*pb.Score
	// foreign is true if another evaluator has scored the trace under the judge's name.
	foreign bool
	// overruled is true if a score of another source has the id of the judge's own.
	overruled  bool
	correction string
}

// cover reports whether an answer needs no new score.
func (t traceScores) cover(responseID string) bool {
	return t.foreign || t.overruled || isCurrent(t.own, responseID)
}

func (s *scorer) scoreID(traceID string) string { return "judge-" + digest(s.Judge, traceID) }

// setJudge begins a report, and applies the judge's default of Settle.
func (s *scorer) setJudge(j modelJudge) {
	s.judge = j
	s.report = newTrafficReport(j)
	if s.DefaultSettle {
		s.Settle = FollowSettle
	}
	if s.DefaultSettle && j.ReadsSessions() {
		s.Settle = idleSession
	}
}

// score judges a trace or a session if that is needed. With the outcome failed, the error concerns only this one.
func (s *scorer) score(ctx context.Context, c *candidate) (Outcome, error) {
	if arrivedWithin(c.arrived, s.Settle) {
		return Running, nil
	}
	found, err := s.readScores(ctx, c.id)
	if err != nil {
		return "", err
	}
	s.noteOutdated(c, found.own)
	if s.report.OfSessions {
		return s.scoreSession(ctx, c, found)
	}
	if s.keeps(c, found, c.responseID) {
		return AlreadyScored, nil
	}
	trace, err := s.readTrace(ctx, c.id)
	switch {
	case err != nil:
		return "", err
	case trace == nil || trace.Archived:
		return Gone, nil
	case trace.Outcome == "paused" || trace.Outcome == "abandoned":
		return Unanswered, nil
	}
	if isRunning, err := s.isRunning(ctx, trace); isRunning || err != nil {
		return Running, err
	}
	if s.judge.IsCheck() {
		return s.test(ctx, c, trace, found)
	}
	if trace.Answer == "" {
		return Unanswered, nil
	}
	judged, err := s.readCase(ctx, trace)
	if err != nil {
		return "", err
	}
	judged.Expected = found.correction
	return s.ask(ctx, c, trace, found, judged)
}

// readCase returns the question and the answer of a trace, with the question's files and the answer's context.
func (s *scorer) readCase(ctx context.Context, trace *pb.TraceSummary) (judge.Case, error) {
	questionIn := func(call *pb.GetContextResponse) int {
		return slices.IndexFunc(call.NodeIds, func(id string) bool { return id != "" && id == trace.PromptId })
	}
	seen, err := s.readContext(ctx, trace.ResponseId)
	if err != nil {
		return judge.Case{}, err
	}
	judged := judge.RecordedCase(seen, questionIn(seen))
	judged.Question = trace.Question
	judged.Answer = trace.Answer
	if questionIn(seen) < 0 { // another call got the question, perhaps to describe its photo
		asked, err := s.readContext(ctx, trace.QuestionResponseId)
		if err != nil {
			return judged, err
		}
		judged.AddQuestionFiles(asked.Messages, questionIn(asked))
	}
	judged.AddFilesOfText()
	err = s.judge.ReadUploads(&judged, uploads.From(ctx, s.conn))
	return judged, err
}

// keeps reports whether the stored scores stay as they are, and then adds them to the agreement.
func (s *scorer) keeps(c *candidate, found traceScores, responseID string) bool {
	replaces := s.Replace && c.outdatedBy != ""
	if !found.cover(responseID) || s.IgnoreScores || replaces {
		return false
	}
	s.compare(found)
	return true
}

// ask lets the model score a candidate. trace is the candidate, or the last trace of its session.
func (s *scorer) ask(ctx context.Context, c *candidate, trace *pb.TraceSummary, found traceScores, judged judge.Case) (Outcome, error) {
	call, err := s.judge.Call(s.judge.model, cmp.Or(trace.ResponseId, trace.TraceId), judged)
	if err != nil {
		s.report.addSkipReason(err.Error())
		return Skipped, nil
	}
	if s.options.DryRun {
		return Planned, s.caller.Plan(ctx, call, 1)
	}
	result, err := s.caller.Complete(ctx, call)
	if err != nil {
		return "", err
	}
	if err := s.judge.CheckRead(judged, result); err != nil {
		s.report.addSkipReason(err.Error())
		return Skipped, nil
	}
	verdict, err := s.judge.Verdict(result)
	if err != nil {
		return Failed, err
	}
	score, err := s.newScore(c, trace.ResponseId, verdict, judged.Conversation)
	if err != nil {
		return "", err
	}
	ctx, cancel := storeContext(ctx)
	defer cancel()
	_, err = s.scores.Put(ctx, score)
	if status.Code(err) == codes.Unavailable && s.Follow {
		return Failed, err // which bounds the payments while the server can only read
	}
	if err != nil {
		return "", err
	}
	found.own = score
	s.noteStored(found, verdict)
	return Scored, nil
}

// newScore returns the score of a trace, or of the session that has a conversation.
func (s *scorer) newScore(c *candidate, responseID string, verdict judge.Verdict, conversation *judge.Conversation) (*pb.Score, error) {
	score := &pb.Score{
		Id: s.scoreID(c.id), Name: s.Judge, Value: verdict.Value, Comment: verdict.Reason, Source: judgeSource, KeepsRetention: true,
	}
	fields := map[string]any{"model": s.judge.model, "prompt_version": s.judge.Prompt.Version, "response_id": responseID}
	if s.judge.HasIncludes {
		fields["prompt_digest"] = digest(s.judge.Prompt.Text)
	}
	if conversation == nil {
		score.TraceId = c.id // a score of the call would change which answer the trace shows
	} else {
		score.SessionId = c.id
		fields["turns"] = conversation.Turns
	}
	if note := conversation.Shortening(); note != "" {
		score.Comment = note + " " + score.Comment
		fields["shortened"] = true
	}
	var err error
	score.Metadata, err = structpb.NewValue(fields)
	return score, err
}

// noteStored adds the judge's new score to the report.
func (s *scorer) noteStored(found traceScores, verdict judge.Verdict) {
	if verdict.Bad {
		s.report.Bad++
	}
	s.compare(found)
}

// isCurrent reports whether a judge's score is that of the trace's present answer.
func isCurrent(own *pb.Score, responseID string) bool {
	judged := own.GetMetadata().GetStructValue().GetFields()["response_id"].GetStringValue()
	unknown := len(judged) != len(responseID) // archived or masked
	return own != nil && (judged == responseID || unknown)
}

// noteOutdated counts a judge's score that another version, included prompt or model gave. Absent or masked metadata counts
// as current.
func (s *scorer) noteOutdated(c *candidate, own *pb.Score) {
	fields := own.GetMetadata().GetStructValue().GetFields()
	version := int32(fields["prompt_version"].GetNumberValue())
	model := fields["model"].GetStringValue()
	isMasked := strings.ContainsAny(model, "[<*")
	otherModel := s.judge.model != "" && model != s.judge.model && !isMasked
	otherVersion := version != s.judge.Prompt.Version
	origin := ""
	if model != "" && (otherModel || otherVersion) {
		origin = fmt.Sprintf("version %d with %s", version, model)
	} else if s.includedOtherText(fields) {
		origin = fmt.Sprintf("version %d with %s and other included prompts", version, model)
	}
	s.report.setOutdated(c, origin)
}

// includedOtherText reports whether a score's metadata shows that the judge's included prompts have changed since.
func (s *scorer) includedOtherText(fields map[string]*structpb.Value) bool {
	stored := fields["prompt_digest"].GetStringValue()
	isUnknown := fields["response_id"] == nil || strings.ContainsAny(stored, "[<*") // archived or masked
	return s.judge.HasIncludes && !isUnknown && stored != digest(s.judge.Prompt.Text)
}

func (s *scorer) readScores(ctx context.Context, id string) (found traceScores, err error) {
	if s.batch.lacksScores(id, s.Judge, s.ReviewScore) {
		return found, nil
	}
	req := &pb.ListScoresRequest{TraceId: id}
	if s.report.OfSessions {
		req = &pb.ListScoresRequest{SessionId: id, Limit: pageSize}
	}
	for page, err := range client.Pages(ctx, s.scores.List, req) {
		if err != nil {
			return found, err
		}
		for _, score := range page.Scores {
			if s.report.OfSessions && score.ListedTraceId != "" {
				continue
			}
			human := slices.ContainsFunc(s.ReviewSources, func(source string) bool { return strings.EqualFold(source, score.Source) })
			hasOwnID := score.Id == s.scoreID(id)
			if hasOwnID {
				found.overruled = score.Source != judgeSource
			}
			switch {
			case hasOwnID && !found.overruled:
				found.own = score
			case score.DataType == "correction":
				found.correction = cmp.Or(found.correction, score.Value.GetStringValue())
			case human && score.Name == s.ReviewScore:
				found.reviews = append(found.reviews, score)
			case !human && score.Name == s.Judge:
				found.foreign = true
			}
		}
	}
	return found, nil
}

// readTrace returns nil if the trace is gone.
func (s *scorer) readTrace(ctx context.Context, id string) (*pb.TraceSummary, error) {
	if trace := s.batch.traces[id]; trace != nil {
		return trace, nil
	}
	req := &pb.ListTracesRequest{TraceIds: []string{id}, WholeTexts: true}
	reply, err := s.traces.ListTraces(ctx, req)
	return cmp.Or(reply.GetTraces()...), err
}

// readContext returns the messages and the output of a call, and none without a call.
func (s *scorer) readContext(ctx context.Context, responseID string) (*pb.GetContextResponse, error) {
	all := &pb.GetContextResponse{}
	if responseID == "" {
		return all, nil
	}
	req := &pb.GetContextRequest{ResponseId: responseID, PageSize: pageSize}
	for page, err := range client.Pages(ctx, s.calls.GetContext, req, grpc.MaxCallRecvMsgSize(maxReplyBytes)) {
		if err != nil {
			return nil, err
		}
		proto.Merge(all, page)
	}
	return all, nil
}

// arrivedWithin is false for an empty period even if the server's clock is ahead.
func arrivedWithin(arrived time.Time, period time.Duration) bool {
	return period > 0 && time.Since(arrived) < period
}

// isRunning reports whether more steps are likely: the last is recent, the root span is missing, or a tool has yet to return.
func (s *scorer) isRunning(ctx context.Context, trace *pb.TraceSummary) (bool, error) {
	switch arrived := trace.ArrivedAt.AsTime(); {
	case arrivedWithin(arrived, s.Settle):
		return true, nil
	case !arrivedWithin(arrived, s.MaxWait):
		return false, nil
	case trace.Incomplete:
		return true, nil
	case trace.RootSpanId == "" && trace.GetUsage().GetToolCalls() == 0:
		return false, nil
	case trace.RootSpanId == "":
		seen, err := s.readContext(ctx, trace.ResponseId)
		return seen.GetOutput().GetFields()["tool_calls"] != nil, err
	}
	root, err := s.traces.GetTrace(ctx, &pb.GetTraceRequest{TraceId: trace.TraceId, SpanId: trace.RootSpanId, WithoutContent: true})
	return cmp.Or(root.GetSpans()...).GetParentSpanId() != "", err
}

// compare adds a trace to the agreement, if both the judge and a human have scored it.
func (s *scorer) compare(found traceScores) {
	if found.own == nil || len(found.reviews) == 0 {
		return
	}
	s.report.Agreement = cmp.Or(s.report.Agreement, &Agreement{Unit: s.report.Unit(), counted: map[string]bool{}})
	judgeBad, judgeKnown := scoring.IsBad(s.judge.Definition, found.own)
	humanBad, humanKnown := scoring.IsBad(s.reviewDefinition, found.reviews...)
	c := comparison{known: judgeKnown && humanKnown, agrees: judgeBad == humanBad, humanBad: humanBad}
	if !judgeKnown && s.ReviewScore == s.Judge { // labels that are neither good nor bad
		c.known = true
		c.agrees = slices.ContainsFunc(found.reviews, func(review *pb.Score) bool { return proto.Equal(review.Value, found.own.Value) })
	}
	s.report.Agreement.add(cmp.Or(found.own.TraceId, found.own.SessionId), c)
}
