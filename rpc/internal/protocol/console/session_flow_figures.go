package console

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxFlowFigures bounds the calls, and the tool calls, that are read for the period of a page. Imported calls may all have
// one timestamp, so a period can have more than its page.
const maxFlowFigures = 1000

// addFigures gives the cards of a page their durations, costs and scores. The flow is drawn without them if a read fails.
func (c *console) addFigures(v *visit, sessionID string, cards []*graphCard) {
	byID := map[string]*graphCard{}
	var times []time.Time
	for _, shown := range cards {
		if shown.isTurn() {
			byID[shown.Id] = shown
			times = append(times, shown.Timestamp.AsTime())
		}
	}
	if len(times) == 0 {
		return
	}
	after := timestamppb.New(slices.MinFunc(times, time.Time.Compare))
	before := timestamppb.New(slices.MaxFunc(times, time.Time.Compare).Add(time.Nanosecond))
	calls, callsErr := c.usage.ListCalls(v.ctx, &pb.ListCallsRequest{SessionId: sessionID, After: after, Before: before, Limit: maxFlowFigures})
	for _, call := range calls.GetCalls() {
		if shown := byID[call.ResponseId]; shown != nil {
			shown.usage = &pb.UsageRow{Cost: call.Cost, Currency: call.Currency, Scores: call.Scores}
			shown.Millis = float64(call.GetLatencyMs())
			shown.Scores = cardScores(v, shown.usage)
		}
	}
	tools, toolsErr := c.usage.ListToolInvocations(v.ctx, &pb.ListToolInvocationsRequest{
		SessionId: sessionID, After: after, Before: before, Limit: maxFlowFigures,
	})
	for _, tool := range tools.GetToolInvocations() {
		if shown := byID[tool.Id]; shown != nil {
			shown.Millis = float64(tool.GetDurationMs())
		}
	}
	if err := cmp.Or(callsErr, toolsErr); err != nil {
		v.noteCut("Durations, costs and scores may be missing: %s", problem(err))
	}
	if calls.GetNextPageToken() != "" || tools.GetNextPageToken() != "" {
		v.noteCut("Durations, costs and scores are those of the latest %s calls in the period of this page.", count(maxFlowFigures))
	}
}

// cardScores returns the scores of a call. The bad ones come first, because a card shows only a few.
func cardScores(v *visit, usage *pb.UsageRow) []scoreFigure {
	var bad, others []scoreFigure
	for _, s := range v.Figures(usage).ScoreFigures() {
		if s.Verdict == "bad" {
			bad = append(bad, s)
		} else {
			others = append(others, s)
		}
	}
	return append(bad, others...)
}
