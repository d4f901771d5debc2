package request

// This file lets a reader of requests skip the part of a conversation that it has parsed before.
//
// A turn is one element of the request's list, as it was sent. Parsing makes messages of the turns, but not one for
// one: a turn with tool results can yield several messages, and adjacent assistant turns can merge into one reply. A
// message's Index is the turn in which the message begins. A piece is a cache entry for consecutive turns that end just
// before a reply. It holds the digests of their messages, and no text.
//
// The reader hashes each turn, finds the pieces that cover the first turns, and parses the request without those known
// turns. The planner gets the digests of the skipped messages from the pieces.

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
	// keys has, for each turn, a hash of that turn and all earlier turns.
	keys   []Hash
	pieces []*piece
	// Known counts the first turns, which were recognized. The one after them begins a reply.
	Known int
}

// History finds the first turns of a request in the cache. turns has the hash of each turn; the slice is overwritten
// and kept as the history's keys. form names the way in which the turns are parsed, and is part of every key, so that
// the same bytes in another form do not match.
func (r *Recognizer) History(form string, turns []Hash) *History {
	h := &History{r: r, keys: turns}
	key := r.tenant.Then(HashOfText(form))
	for i, turn := range turns {
		key = key.Then(turn)
		h.keys[i] = key
		// A piece is cached under the key of the turn after it. A different turn in that place might merge into the
		// piece's last message (see [message.Merge]) and change its digest; an equal key rules that out. The piece is
		// used only if it begins where the known turns end.
		if p := r.cache.get(key); p != nil && h.Known+p.turns == i {
			h.pieces = append(h.pieces, p)
			h.Known = i
		}
	}
	return h
}

// Gaps returns the signs of an incomplete input, such as placeholders and unpaired tool calls, in the known turns.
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

// Fits reports whether input, which was parsed without the known turns, lines up with the unknown turns. After the
// leading system messages, the first message must begin in the first unknown turn and the last message in the last
// turn. For n unknown turns, the Index values of those two messages then differ by n-1.
//
// An input that ends with a reply never fits. That reply could be the only unknown message, and the call's last prompt
// would then have a digest but no text.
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
	// Plain is true if the messages of each turn do not depend on the rest of this request, so that the same turn would
	// yield the same messages in another request. Only then are the turns cached.
	Plain bool
	// Whole parses the request again, with its known parts. The cache has only digests, so the planner calls Whole when
	// it needs the text, for example if the call's session has no stored context to resume from.
	Whole func() (*Call, error)
	// contents has the canonical encoding of each unknown turn, or is nil.
	contents [][]byte
	// system is a system prompt that was given outside the request.
	system []byte
	// earlierSystem stands for a system prompt that a continuation left out.
	earlierSystem sentPart
}

// Complete finishes a call that was parsed without its known turns. It adds the unknown turns to the cache as pieces,
// if the reading is plain and the input fits. It sets c.Resent to the known pieces and, if reading has a Split, c.Sent
// to the digests of the request as it was sent. It shifts the Index of the parsed messages to their places in the whole
// request. It returns a digest of the contents of all turns.
//
// If any turn is known, the caller must have checked c.Input with [History.Fits].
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

// cut divides messages into pieces that each end before a reply. The map's key is the number of turns between the first
// message and that reply. The messages from the last cut on are in no piece. cut stops at the first piece with an
// invalid message, so that the cache never lets a later request skip that message's validation.
func (r *Recognizer) cut(messages []message.Message) map[int]*piece {
	pieces := map[int]*piece{}
	first := 0
	for i, m := range messages {
		if i == 0 || m.Role != message.Assistant {
			continue
		}
		// Cut only before the first of adjacent replies, and never within a turn.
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
