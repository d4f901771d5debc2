package console

// This file marks the releases and the moves of prompt labels on the charts of the health page.

import (
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// Of maxScannedPrompts, the maxMarkedPrompts that changed last have their moves read.
	maxScannedPrompts, maxMarkedPrompts = 1000, 20
	maxMarkEvents                       = 5
)

// A trendMark is what was deployed during one point.
type trendMark struct {
	X          float64
	When, Text string
}

func (h *healthView) marks(c *console) (marks []trendMark) {
	moves, err := h.labelMoves(c)
	if err != nil {
		h.v.warnings.add("The charts lack the moves of prompt labels: " + problem(err))
	}
	for i, p := range h.Points {
		var events []string
		for _, release := range p.NewReleases {
			events = append(events, "release "+excerpt(release, 40))
		}
		events = append(events, moves[i]...)
		if len(events) > maxMarkEvents {
			events = append(events[:maxMarkEvents], "and more")
		}
		if len(events) > 0 {
			marks = append(marks, trendMark{X: float64(i) / float64(len(h.Points)), When: h.when(p), Text: strings.Join(events, ", ")})
		}
	}
	return marks
}

// labelMoves describes the moves by the index of their point.
func (h *healthView) labelMoves(c *console) (map[int][]string, error) {
	list, err := c.prompts().ListPrompts(h.v.ctx, &pb.ListPromptsRequest{Limit: maxScannedPrompts})
	if err != nil {
		return nil, err
	}
	changed := slices.DeleteFunc(list.Prompts, func(p *pb.PromptSummary) bool { return p.UpdatedAt.AsTime().Before(h.Period.After.AsTime()) })
	slices.SortStableFunc(changed, func(a, b *pb.PromptSummary) int { return b.UpdatedAt.AsTime().Compare(a.UpdatedAt.AsTime()) })
	moves := map[int][]string{}
	for _, prompt := range changed[:min(len(changed), maxMarkedPrompts)] {
		history, err := c.prompts().ListPromptVersions(h.v.ctx, &pb.ListPromptVersionsRequest{Name: prompt.Name, Limit: 1})
		if err != nil {
			return nil, err
		}
		for _, move := range slices.Backward(history.LabelMoves) {
			at := move.Time.AsTime()
			i := slices.IndexFunc(h.Points, func(p *pb.HealthPoint) bool { return !at.Before(p.After.AsTime()) && at.Before(p.Before.AsTime()) })
			if i >= 0 && move.ToVersion != 0 {
				moves[i] = append(moves[i], fmt.Sprintf("%s of %s to version %d", move.Label, excerpt(prompt.Name, 40), move.ToVersion))
			}
		}
	}
	return moves, nil
}
