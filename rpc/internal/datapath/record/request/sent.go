package request

// This file takes digests of a request exactly as it was sent. A provider's prompt cache depends on details that the
// digests of messages leave out, such as the order of keys.

import (
	"bytes"
	"regexp"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Limits of a [pb.SentRequest].
const (
	sentDigestBytes = 8
	maxSentTurns    = 256
	maxBreakpoints  = 16
)

// A sentPart describes the system prompt, the tool definitions, or the turns up to one. It is never changed.
type sentPart struct {
	// digest is a chain over the digests of the part's items, and last is the digest of its last item.
	digest, last []byte
	breakpoints  []breakpoint
}

type breakpoint struct{ index, ttlSeconds uint32 }

// sentAfter returns a part with one more item.
func sentAfter(d *keyed.Digester, part sentPart, index int, item []byte) sentPart {
	item, ttls := withoutBreakpoints(item)
	part = sentWith(d, part, d.Chain("sent", nil, item)[:sentDigestBytes])
	for _, ttl := range ttls {
		kept := part.breakpoints[max(0, len(part.breakpoints)-maxBreakpoints+1):]
		part.breakpoints = append(slices.Clip(kept), breakpoint{uint32(index), ttl})
	}
	return part
}

// sentWith returns a part with the digest of one more item.
func sentWith(d *keyed.Digester, part sentPart, last []byte) sentPart {
	part.digest = d.Chain("sent before", part.digest, last)[:sentDigestBytes]
	part.last = last
	return part
}

// sentTurns collects the digests of a request's turns.
type sentTurns struct {
	all sentPart
	// earlier is the digest of the turns before the index first, and latest has the digest of each later turn.
	first           int
	earlier, latest []byte
}

// sentTurnsOf returns the digests of the first n turns of a request, which may be nil. known is what the cache has of them.
func sentTurnsOf(d *keyed.Digester, split *message.Split, n int, known sentPart) (t sentTurns) {
	if split == nil {
		return t
	}
	t.first = max(split.LastReply(), len(split.Turns)-maxSentTurns)
	if t.first >= n {
		t.all = known
		t.earlier = known.digest
		return t
	}
	for i, turn := range split.Turns[:n] {
		t.add(d, i, turn)
	}
	return t
}

func (t *sentTurns) add(d *keyed.Digester, index int, turn []byte) {
	t.all = sentAfter(d, t.all, index, turn)
	t.keep(index)
}

// keep notes the last item of t.all as the turn at an index.
func (t *sentTurns) keep(index int) {
	if index < t.first {
		t.earlier = t.all.digest
	} else {
		t.latest = append(t.latest, t.all.last...)
	}
}

func sentRequest(d *keyed.Digester, reading Reading, turns sentTurns) *pb.SentRequest {
	tools := sentPart{}
	system := reading.earlierSystem
	if reading.Tools != nil {
		tools = reading.Tools.sent
	}
	split := reading.Split
	for _, item := range append([][]byte{reading.system, split.System()}, split.Instructions...) {
		if item != nil {
			system = sentAfter(d, system, 0, item)
		}
	}
	sent := &pb.SentRequest{
		Tools: tools.digest, System: system.digest, Earlier: turns.earlier, EarlierCount: uint32(turns.first), Latest: turns.latest,
		Turns: turns.all.digest,
	}
	add := func(part pb.CacheBreakpoint_Part, breakpoints ...breakpoint) {
		for _, b := range breakpoints {
			sent.Breakpoints = append(sent.Breakpoints, &pb.CacheBreakpoint{Part: part, Index: b.index, TtlSeconds: b.ttlSeconds})
		}
	}
	add(pb.CacheBreakpoint_PART_TOOLS, tools.breakpoints...)
	add(pb.CacheBreakpoint_PART_SYSTEM, system.breakpoints...)
	add(pb.CacheBreakpoint_PART_MESSAGES, turns.all.breakpoints...)
	if control := split.Member("cache_control"); control != nil && len(split.Turns) > 0 { // the provider puts it on the last message
		add(pb.CacheBreakpoint_PART_MESSAGES, breakpoint{uint32(turns.first + len(turns.latest)/sentDigestBytes - 1), ttlOf(control)})
	}
	sent.Breakpoints = sent.Breakpoints[max(0, len(sent.Breakpoints)-maxBreakpoints):]
	return sent
}

var (
	// A quote within a JSON string is escaped, so only a member matches.
	breakpointMember = regexp.MustCompile(`^"(?:cache_control|cachePoint)"\s*:\s*\{[^{}]*\}`)
	ttlMember        = regexp.MustCompile(`"ttl"\s*:\s*"(\d{1,5}[smh])"`)
)

// maxBreakpointBytes bounds the text that is examined at each position.
const maxBreakpointBytes = 256

// withoutBreakpoints returns JSON text without Anthropic's cache_control members and Bedrock's cachePoint blocks, which
// move with every call, and the time to live of each.
func withoutBreakpoints(text []byte) (_ []byte, ttls []uint32) {
	const beginning, space = `"cache`, " \t\r\n"
	var kept []byte
	for from := 0; ; {
		at := bytes.Index(text[from:], []byte(beginning))
		if at < 0 && kept == nil {
			return text, nil
		} else if at < 0 {
			return append(kept, text...), ttls
		}
		at += from
		member := breakpointMember.Find(text[at:min(len(text), at+maxBreakpointBytes)])
		if member == nil {
			from = at + len(beginning)
			continue
		}
		kept = append(kept, text[:at]...)
		text = text[at+len(member):]
		from = 0
		ttls = append(ttls, ttlOf(member))
		before := bytes.TrimRight(kept, space)
		after := bytes.TrimLeft(text, space)
		if bytes.HasSuffix(before, []byte("{")) && bytes.HasPrefix(after, []byte("}")) { // the block has nothing else
			kept = before[:len(before)-1]
			text = after[1:]
			before = bytes.TrimRight(kept, space)
			after = bytes.TrimLeft(text, space)
		}
		if bytes.HasSuffix(before, []byte(",")) {
			kept = before[:len(before)-1]
		} else if bytes.HasPrefix(after, []byte(",")) {
			text = bytes.TrimLeft(after[1:], space)
		}
	}
}

func ttlOf(control []byte) uint32 {
	match := ttlMember.FindSubmatch(control)
	if match == nil {
		return 0
	}
	ttl, _ := time.ParseDuration(string(match[1])) // the pattern admits only durations
	return uint32(ttl / time.Second)
}
