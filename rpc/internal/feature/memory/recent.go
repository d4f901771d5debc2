package memory

// Extraction lags behind a chat. Ada says "I moved to Porto" and opens a new chat a minute later, when no memory has that yet. So this
// file adds to a profile what the user has said since the last extraction.

import (
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// Limits of the recent messages.
const (
	recentChars = 1500
	recentAge   = 24 * time.Hour
	// maxRecentRead bounds the prompts that are read to find them.
	maxRecentRead = 300
)

// UnextractedText returns the user's own words in a prompt that an extraction rule has yet to read, and otherwise "".
type UnextractedText func(prompt stored.Node) (string, error)

// recentMessages returns enough distinct messages to fill recentChars, newest first. Long ones are cut.
func (r *Recaller) recentMessages(scope search.Turns) (recent []candidate, _ error) {
	seen := map[string]bool{}
	for prompt, err := range scope.PromptsSince(r.Now.Add(-recentAge), maxRecentRead) {
		if err != nil || totalSize(recent) >= recentChars {
			return recent, err
		}
		text, err := r.Unextracted(prompt)
		if err != nil {
			return nil, err
		}
		text = r.rule.withoutQuarantined(text, prompt.SessionId)
		if text == "" || seen[text] || !scope.Accepts(prompt.Node) {
			continue
		}
		c, err := r.candidate(&pb.SearchHit{Node: prompt.Node})
		if err != nil {
			return recent, err
		}
		seen[text] = true
		c.Text = clip(text, 2*snippetChars)
		c.Truncated = c.Text != text
		if c.Timestamp != nil && r.rule.judge(prompt.Node, text).isCurrent() {
			recent = append(recent, c)
		}
	}
	return recent, nil
}

func totalSize(items []candidate) (chars int) {
	for _, c := range items {
		chars += turnSize(c.RecalledItem)
	}
	return chars
}

// newestThatFit returns the first messages that fit; the last may be cut. It skips no message, because a skipped one
// might correct an older one.
func newestThatFit(recent []candidate, chars, limit int) (fitting []candidate) {
	const minCutChars = 60
	for _, c := range recent[:min(len(recent), limit)] {
		over := turnSize(c.RecalledItem) - chars
		if over > 0 {
			kept := len([]rune(c.Text)) - over
			if kept < minCutChars {
				break
			}
			c.Text = clip(c.Text, kept)
			c.Truncated = true
		}
		chars -= turnSize(c.RecalledItem)
		fitting = append(fitting, c)
	}
	return fitting
}

// addTurns adds the matching turns in the space that the recent messages leave. The recent messages follow in the order
// in which they were said, because a line has only a date. A recent message that was cut, or selected by its time,
// keeps its place among the matching turns.
func (b *block) addTurns(matching, recent []candidate) {
	for _, c := range recent {
		i := slices.IndexFunc(matching, func(match candidate) bool { return match.Id == c.Id && match.Score > 0 })
		if i >= 0 && !c.Truncated {
			c.Relevance = matching[i].Relevance
			c.Score = matching[i].Score
			matching = slices.Delete(matching, i, i+1)
		}
	}
	b.addLeaving(matching, totalSize(recent), len(recent))
	for _, c := range slices.Backward(recent) {
		b.add(c, turnSize(c.RecalledItem))
	}
}
