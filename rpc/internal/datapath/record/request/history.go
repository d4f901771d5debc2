package request

// This file lets a reader of requests skip the turns that it has parsed before. It hashes each turn, reads the request
// without the known ones, and the planner gets their digests from the cache.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Recognizer is the cache as one request of a tenant sees it. It is not safe for concurrent use.
type Recognizer struct {
	*keyed.Digester
	cache *Cache
	key   []byte
	// tenant begins every key of the cache.
	tenant Hash
}

// For returns the recognizer of a tenant's request.
func (c *Cache) For(tenant subject.Digester) *Recognizer {
	key := keyed.SecretOf(tenant)
	return &Recognizer{Digester: keyed.New(key), cache: c, key: key, tenant: HashOf(key)}
}

// A History is the turns of a request: the elements of its list after the leading system messages.
type History struct {
	r *Recognizer
	// keys has, for each turn, the hash of the turns up to it.
	keys   []Hash
	pieces []*piece
	// Known counts the first turns, which were recognized. The one after them begins a reply.
	Known int
}

// History recognizes turns by their hashes, which it overwrites. form names how they are read.
func (r *Recognizer) History(form string, turns []Hash) *History {
	h := &History{r: r, keys: turns}
	key := r.tenant.Then(HashOfText(form))
	for i, turn := range turns {
		key = key.Then(turn)
		h.keys[i] = key
		// The key of a piece includes the turn after it, which proves that that turn does not continue the piece's last
		// message.
		if p := r.cache.get(key); p != nil && h.Known+p.turns == i {
			h.pieces = append(h.pieces, p)
			h.Known = i
		}
	}
	return h
}

// Gaps returns the gaps of the known turns.
func (h *History) Gaps() (gaps message.Gaps) {
	for _, p := range h.pieces {
		gaps.Extend(p.gaps)
	}
	return gaps
}

// Forget makes all turns unknown.
func (h *History) Forget() {
	h.pieces = nil
	h.Known = 0
}

// Fits reports whether the messages that were read from the unknown turns can be assigned to them.
func (h *History) Fits(input []message.Message) bool {
	turns := input[leadingInstructions(input):]
	if len(turns) == 0 {
		return false
	}
	last := turns[len(turns)-1]
	return last.Role != message.Assistant && last.Index-turns[0].Index == len(h.keys)-h.Known-1
}

func leadingInstructions(input []message.Message) (n int) {
	for n < len(input) && input[n].Role.IsInstruction() {
		n++
	}
	return n
}

// A Reading describes how a call was parsed from a request whose recognized parts were removed.
type Reading struct {
	// Split is the whole request as it was sent to the model, or nil.
	Split *message.Split
	// Tools is nil if the request has no definitions that could be recognized.
	Tools *Tools
	// Plain is true if each turn would be read in the same way in any other request.
	Plain bool
	// Whole reads the whole request, for a call whose known turns are not stored where it belongs.
	Whole func() (*Call, error)
	// contents has the canonical encoding of each unknown turn, or is nil.
	contents [][]byte
	// system is a system prompt that was given outside the request.
	system []byte
	// earlierSystem stands for a system prompt that a continuation left out.
	earlierSystem sentPart
}

// Complete gives a call what is known of its turns, and adds the others to the cache. Unless no turn is known, the call's
// input must fit. It returns a digest of the contents of all turns.
func (h *History) Complete(c *Call, reading Reading) (content []byte) {
	var pieces map[int]*piece
	if reading.Plain && h.Fits(c.Input) {
		pieces = h.r.cut(c.Input[leadingInstructions(c.Input):])
	}
	known := &piece{}
	if n := len(h.pieces); n > 0 {
		known = h.pieces[n-1]
	}
	content = known.content
	turns := sentTurnsOf(h.r.Digester, reading.Split, h.Known, known.sent)
	for i := h.Known; i < len(h.keys); i++ {
		if p := pieces[i-h.Known]; p != nil {
			p.content = content
			p.sent = turns.all
			h.r.cache.put(h.keys[i], p)
		}
		if reading.contents != nil {
			content = h.r.Chain("content", content, reading.contents[i-h.Known])
		}
		if reading.Split != nil {
			turns.add(h.r.Digester, i, reading.Split.Turns[i])
		}
	}
	if reading.Split != nil {
		c.Sent = sentRequest(h.r.Digester, reading, turns)
	}
	c.Resent = resent{key: h.r.key, Pieces: h.pieces, whole: reading.Whole}
	if reading.Tools != nil && len(reading.Tools.messages) > 0 {
		c.Resent.ToolsDigest = reading.Tools.messages[0].digest[:]
	}
	for i := leadingInstructions(c.Input); i < len(c.Input); i++ {
		c.Input[i].Index += h.Known
	}
	return content
}

// cut returns messages as pieces that each end before a reply, by the number of turns up to that reply. It stops at a
// message that makes its call invalid.
func (r *Recognizer) cut(messages []message.Message) map[int]*piece {
	pieces := map[int]*piece{}
	first := 0
	for i, m := range messages {
		if i == 0 || m.Role != message.Assistant {
			continue
		}
		if messages[i-1].Role == message.Assistant || m.Index == messages[i-1].Index {
			continue
		}
		v := Validator{}
		v.messages("input", messages[first:i], recorded.MaxMessages)
		if v.Err != nil {
			break
		}
		p := &piece{turns: m.Index - messages[first].Index, messages: make([]knownMessage, 0, i-first)}
		p.gaps = message.GapsOf(messages[first:i])
		for _, earlier := range messages[first:i] {
			p.messages = append(p.messages, r.known(earlier))
		}
		pieces[m.Index-messages[0].Index] = p
		first = i
	}
	return pieces
}

func (r *Recognizer) known(m message.Message) knownMessage {
	known := knownMessage{digest: [graph.LookupKeyBytes]byte(r.Message(m)), role: m.Role, reasoning: m.Has(message.Reasoning), named: isNamedReply(m)}
	if m.Role.IsPrompt() {
		known.role = message.User
	}
	return known
}

// Tools are the tool definitions of a request.
type Tools struct {
	*piece
	r     *Recognizer
	key   Hash
	Known bool
}

// Tools recognizes tool definitions by a hash. sent is their bytes.
func (r *Recognizer) Tools(hash Hash, sent []byte) *Tools {
	t := &Tools{r: r, key: r.tenant.Then(HashOfText("tools")).Then(hash)}
	t.piece = r.cache.get(t.key)
	t.Known = t.piece != nil
	if !t.Known {
		t.piece = &piece{sent: sentAfter(r.Digester, sentPart{}, 0, sent)}
	}
	return t
}

// Learn adds the definitions to the cache.
func (t *Tools) Learn() { t.r.cache.put(t.key, t.piece) }

// Order returns the order of the tool definitions whose text has a hash. It calls find unless the cache has it.
func (r *Recognizer) Order(hash Hash, find func() message.Order) message.Order {
	key := r.tenant.Then(HashOfText("order")).Then(hash)
	p := r.cache.get(key)
	if p == nil {
		p = &piece{order: find()}
		r.cache.put(key, p)
	}
	return p.order
}

// resent replaces the turns and the tool definitions of a call that were recognized.
type resent struct {
	// key is the secret of the digests.
	key []byte
	// The messages of the pieces belong after the leading system messages of the call's input.
	Pieces []*piece
	// ToolsDigest is the digest of the tool definitions, or nil. If RawTools is true, the call's Tools are JSON text as
	// it was sent.
	ToolsDigest []byte
	RawTools    bool
	whole       func() (*Call, error)
}

// InputLength returns the number of messages in the input, with those that were recognized.
func (c *Call) InputLength() int {
	n := len(c.Input)
	for _, p := range c.Resent.Pieces {
		n += len(p.messages)
	}
	return n
}

// Parsed returns a call with all of its input and its tool definitions.
func Parsed(d *txn.Draft, c *Call) *Call {
	if c.Resent.whole == nil {
		return c
	}
	parsed := *c
	whole, err := c.Resent.whole()
	if d.OK(err) {
		parsed.Input = whole.Input
		parsed.Tools = whole.Tools
		parsed.Resent = resent{}
	}
	return &parsed
}
