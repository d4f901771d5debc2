package promptcache

import (
	"bytes"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	hit              = "hit"
	firstCall        = "first_call"
	modelChanged     = "model_changed"
	toolsChanged     = "tools_changed"
	systemChanged    = "system_changed"
	messagesChanged  = "messages_changed"
	historyShortened = "history_shortened"
	expired          = "expired"
	unknown          = "unknown"
)

const (
	// defaultTTL is the shortest time for which OpenAI and Anthropic keep a prefix.
	defaultTTL = 5 * time.Minute
	// Providers cache whole blocks, so a hit may lack a tenth of the reusable tokens, up to maxShortfall.
	maxShortfall = 1024
)

type diagnosis struct {
	cause      string
	lostTokens int64
	// match is nil without an earlier call.
	*match
}

// hits reports whether the provider read at least about the given number of tokens from its cache.
func (c *call) hits(tokens int64) bool {
	return c.cachedTokens > 0 && tokens-c.cachedTokens <= min(tokens/10, maxShortfall)
}

// cacheableTokens returns how much of its input a call left in the cache. A provider that bills cache writes reports
// that amount; otherwise the whole input counts.
func (c *call) cacheableTokens() int64 {
	hasBreakpoints := len(c.recorded.GetSent().GetBreakpoints()) > 0
	readUpToBreakpoint := hasBreakpoints && c.cachedTokens > 0
	if c.writtenTokens > 0 || readUpToBreakpoint {
		return c.cachedTokens + c.writtenTokens
	}
	return c.promptTokens
}

// ttl returns how long the whole prefix of a call stays cached.
func (c *call) ttl() time.Duration {
	if all := c.recorded.GetSent().GetBreakpoints(); len(all) > 0 && all[len(all)-1].TtlSeconds > 0 {
		return time.Duration(all[len(all)-1].TtlSeconds) * time.Second
	}
	if c.cachesForAnHour {
		return time.Hour
	}
	return defaultTTL
}

func (a *Analyzer) diagnose(c *call) diagnosis {
	d, isFirst := diagnosis{cause: unknown}, false
	if c.hasInput() && a.calls[c.place.Position] != nil {
		d.match, isFirst = a.previous(c)
	}
	if d.match != nil {
		d.cause, d.lostTokens = a.compare(c, d.match)
	} else if isFirst {
		d.cause = firstCall
	} else if a.isImported(c) {
		d = a.diagnoseImported(c)
	}
	if d.lostTokens == 0 && c.cachedTokens > 0 {
		d.cause = hit
	}
	return d
}

// compare returns why a call did not reuse the input of an earlier one, and how many tokens it could have reused but
// did not.
func (a *Analyzer) compare(c *call, m *match) (cause string, lostTokens int64) {
	reusable := min(m.earlier.cacheableTokens(), c.promptTokens)
	lostTokens = max(0, reusable-c.cachedTokens)
	was, is := m.earlier.recorded.Sent, c.recorded.Sent
	switch {
	case c.hits(reusable):
		return hit, 0
	case !m.sameModel:
		return modelChanged, lostTokens
	case !m.sameTools || bytesDiffer(was.GetTools(), is.GetTools()):
		return toolsChanged, lostTokens
	case !m.sameSystem:
		return systemChanged, lostTokens
	case m.sharedTurns < m.earlier.turns && max(a.lastReply(m.earlier), a.lastReply(c)) < m.sharedTurns:
		return messagesChanged, 0 // another question is new input, and no edit of the history
	case m.sharedTurns < m.earlier.turns && a.isShortened(c, m):
		return historyShortened, lostTokens
	case m.sharedTurns < m.earlier.turns:
		return messagesChanged, lostTokens
	case 2*c.cachedTokens > reusable:
		return hit, 0
	case c.start.Sub(m.earlier.start) > m.earlier.ttl():
		return expired, lostTokens
	// The formatting of messages comes last, because providers ignore most of it.
	case bytesDiffer(was.GetSystem(), is.GetSystem()):
		return systemChanged, lostTokens
	case turnsReformatted(was, is):
		return messagesChanged, lostTokens
	case c.isFromChat && m.earlier.cachedTokens+m.earlier.writtenTokens > 0: // its file does not show what changed
		return unknown, lostTokens
	}
	return unknown, 0
}

// isShortened reports whether turns of the earlier call were dropped or summarized, as opposed to edited.
func (a *Analyzer) isShortened(c *call, m *match) bool {
	if m.isParent {
		return a.lastReply(c) < m.earlier.turns
	}
	for i := m.sharedTurns + 1; i < m.earlier.turns; i++ {
		if a.sameMessage(a.turn(m.earlier, i), a.turn(c, m.sharedTurns)) {
			return true
		}
	}
	return c.turns < m.earlier.turns
}

// bytesDiffer compares two digests of a [pb.SentRequest]. A digest is empty if the server did not see the bytes.
func bytesDiffer(x, y []byte) bool { return len(x) > 0 && len(y) > 0 && !bytes.Equal(x, y) }

// turnsReformatted reports whether a request is known to repeat the turns of another with other bytes.
func turnsReformatted(was, is *pb.SentRequest) bool {
	if len(was.GetTurns()) == 0 || len(is.GetTurns()) == 0 {
		return false
	}
	count := func(s *pb.SentRequest) int { return int(s.EarlierCount) + len(s.Latest)/len(s.Turns) }
	historyDiffers := count(was) == int(is.EarlierCount) && bytesDiffer(was.Turns, is.Earlier)
	repetitionDiffers := count(was) == count(is) && bytesDiffer(was.Turns, is.Turns)
	return historyDiffers || repetitionDiffers
}
