package importer

// This file compares the content of an item with the records that were made from it. It is independent of formats, so it
// also catches input that a reader accepts by mistake.

import (
	"cmp"
	"encoding/json"
	"hash/maphash"
	"iter"
	"slices"
	"strings"
	"unicode"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const (
	// maxChecked bounds the distinct texts and token counts of an item that are checked, and maxPaths its key paths.
	maxChecked, maxPaths = 200_000, 10_000
	// maxPathDepth is the depth below which all texts share a path.
	maxPathDepth = 10
	// sampleBytes is the prefix of a text that is sampled and weighed. A long tool result must not hide a lost answer.
	sampleBytes = 400
)

var textSeed = maphash.MakeSeed()

// An inventory holds digests of the texts and token counts of an item, and marks those that occur in its records.
type inventory struct {
	paths map[string]*keyPath
	texts map[uint64]*sourceText
	// phrases has the sampled phrases of the texts; the value is true once a record contains the phrase.
	phrases map[uint64]bool
	// unmatched counts the sampled texts that no record equals. While it is 0, no phrase is searched for.
	unmatched int
	// counts has each token count of the item; the value is true once a response has it.
	counts map[int64]bool
	// totals are the sums over the responses, in the order of markUsage: all tokens, input, output, and their parts.
	totals [7]int64

	format Format
	// Of the records: blank counts the prompts and responses without content.
	items, sessions, usable, blank, calls, rawAnswers int
	// repeated is the id of a tool call that a session has once with its result and once without.
	repeated string
}

// A keyPath is a position in an item without its indices, such as "messages[].content".
type keyPath struct {
	name   string
	counts map[int64]bool
	isCall bool
}

type sourceText struct {
	path    *keyPath
	weight  int
	samples []uint64 // nil for a text of less than three words
	stored  bool
}

func newInventory() *inventory {
	return &inventory{
		paths: map[string]*keyPath{}, texts: map[uint64]*sourceText{}, phrases: map[uint64]bool{}, counts: map[int64]bool{},
	}
}

func (v *inventory) path(name []byte) *keyPath {
	if v.paths[string(name)] == nil && len(v.paths) >= maxPaths {
		name = []byte("*")
	}
	p := v.paths[string(name)]
	if p == nil {
		p = &keyPath{name: string(name)}
		v.paths[p.name] = p
	}
	return p
}

// addValue takes in a JSON value of the file.
func (v *inventory) addValue(path []byte, raw json.RawMessage, depth int) {
	switch {
	case len(raw) == 0 || len(v.texts)+len(v.counts) >= maxChecked:
	case depth > maxPathDepth:
		for text := range rawjson.Strings(raw) {
			v.addText(path, text)
		}
	case raw[0] == '[':
		for element := range rawjson.Elements(raw) {
			v.addValue(append(path, "[]"...), element, depth+1)
		}
	case raw[0] == '{':
		for key, member := range rawjson.Members(raw) {
			if key == "message" && isStreamStart(raw) {
				continue
			}
			if len(key) > 64 || len(key) > 20 && strings.ContainsAny(key, "0123456789") { // an id
				key = "*"
			}
			below := append(append(path, '.'), key...)
			if slices.Contains(callKeys, key) && len(member) > len("null") {
				v.path(below).isCall = true
			}
			v.addCount(below, member)
			v.addValue(below, member, depth+1)
		}
	case raw[0] == '"':
		text, _ := rawjson.String(raw)
		if inner, ok := conversation.StructureIn(text); ok {
			v.texts[maphash.String(textSeed, text)] = &sourceText{path: v.path(path), stored: true}
			v.addValue(path, inner, depth+1)
		} else {
			v.addText(path, text)
		}
	}
}

// isStreamStart recognizes the first event of an Anthropic stream. Its message has no text yet, and provisional token counts.
func isStreamStart(event json.RawMessage) bool {
	for key, member := range rawjson.Members(event) {
		if key == "type" {
			return string(member) == `"message_start"`
		}
	}
	return false
}

func (v *inventory) addText(path []byte, text string) {
	digest := maphash.String(textSeed, text)
	if text == "" || v.texts[digest] != nil || len(v.texts) >= maxChecked {
		return
	}
	text = truncate.Bytes(text, sampleBytes)
	t := &sourceText{path: v.path(path), weight: len(text)}
	v.texts[digest] = t
	isProse := strings.Count(text, " ") >= 2 || strings.ContainsFunc(text, isUnspaced)
	if !isProse || strings.HasPrefix(text, "data:") || strings.HasPrefix(text, "event:") { // or server-sent events
		return
	}
	if all := slices.AppendSeq(make([]uint64, 0, sampleBytes/4), phrasesOf(text)); len(all) > 0 {
		t.samples = []uint64{all[len(all)/6], all[len(all)/2], all[len(all)*5/6]}
		v.unmatched++
	}
	for _, sample := range t.samples {
		if !v.phrases[sample] {
			v.phrases[sample] = false
		}
	}
}

func (v *inventory) addCount(path []byte, raw json.RawMessage) {
	const maxNumberBytes = 24
	if len(raw) > maxNumberBytes {
		return
	}
	if text := strings.Trim(string(raw), `" `); text == "" || text[0] < '1' || text[0] > '9' {
		return
	}
	p := v.path(path)
	isOfStep := strings.Contains(p.name, "usage.iterations[].") // the reader of a usage sums its steps, or reports them
	if !jsonvalue.IsTokenCount(p.name) || isOfStep {
		return
	}
	if p.counts == nil {
		p.counts = map[int64]bool{}
	}
	n := cmp.Or(jsonvalue.Fields{"tokens": raw}.Whole("tokens"), -1) // no response has an unreadable count
	p.counts[n] = true
	if !v.counts[n] {
		v.counts[n] = false
	}
}

// isUnspaced recognizes the letters from Thai upwards, whose scripts mostly have no spaces between words.
func isUnspaced(r rune) bool { return r >= 0x0e00 && unicode.IsLetter(r) }

// phrasesOf yields a digest of every three consecutive words. It ignores all but letters, so a text is still found
// after a reader has joined, split or trimmed it.
func phrasesOf(text string) iter.Seq[uint64] {
	const prime = 1099511628211
	return func(yield func(uint64) bool) {
		var first, second, word uint64
		endWord := func() bool {
			more := first == 0 || yield((first*31+second)*prime+word)
			first = second
			second = word
			word = 0
			return more
		}
		for _, r := range text {
			isASCIILetter := 'a' <= r|0x20 && r|0x20 <= 'z'
			isLetter := isASCIILetter || r > unicode.MaxASCII && unicode.IsLetter(r)
			if isLetter {
				word = (word ^ uint64(r)) * prime
			}
			atBoundary := !isLetter || r >= 0x0e00
			if word != 0 && atBoundary && !endWord() {
				return
			}
		}
		if word != 0 {
			endWord()
		}
	}
}

// addRecords marks what the records of a session contain. Of metadata, only reasoning and errors count as stored.
func (v *inventory) addRecords(g Graph) {
	var texts []string
	messages := 0
	hasOtherContent := map[string]bool{}
	pending := map[[3]string]bool{}
	if g.chat != nil { // its nodes lack system messages, and parts of other kinds
		for _, t := range g.chat.Turns {
			if t.Role.IsInstruction() {
				texts = append(texts, t.Text())
			}
			v.addCalls(t.Calls, pending)
			for _, p := range t.Parts {
				if p.Kind == message.Other {
					texts = append(texts, p.Text)
					hasOtherContent[t.Response.GetId()] = true
				}
			}
		}
	}
	for _, n := range slices.Backward(slices.Concat(g.Shared, g.Nodes)) {
		switch d := n.NodeData.(type) {
		case *pb.Node_Session:
			v.sessions++
		case *pb.Node_Template:
			texts = append(texts, d.Template.TemplateText)
		case *pb.Node_Prompt:
			texts = append(texts, d.Prompt.Content)
			if custom := d.Prompt.Metadata.GetCustom(); custom["synthetic"] == "" {
				messages++
			} else if d.Prompt.Content == records.EmptyText && custom["content_parts"] == "" {
				v.blank++
			}
		case *pb.Node_Response:
			r, custom := d.Response, d.Response.Metadata.GetCustom()
			texts = append(texts, r.Content, custom["thinking"], custom["error"])
			v.markUsage(recorded.TopLevelTokens(r))
			if cmp.Or(r.Content, custom["thinking"], custom["error"]) != "" || hasOtherContent[n.Id] {
				messages++
			} else {
				v.blank++
			}
			if strings.HasPrefix(r.Content, "{") && strings.Contains(r.Content, `"role"`) &&
				v.texts[maphash.String(textSeed, r.Content)] == nil {
				v.rawAnswers++
			}
		case *pb.Node_ToolInvocation:
			t := d.ToolInvocation
			texts = append(texts, t.Parameters, t.GetResult(), t.GetError())
			hasOtherContent[t.ResponseId] = true
			v.calls++
		}
	}
	v.usable += messages
	v.markTexts(texts, 0)
}

// addCalls notes a tool call that a chat has both with and without its result. pending has the calls so far.
func (v *inventory) addCalls(calls []*records.CallRef, pending map[[3]string]bool) {
	for _, c := range calls {
		if len(c.CallID) < records.MinUniqueIDBytes {
			continue
		}
		call := [3]string{c.CallID, c.Node.ToolName, c.Node.Parameters}
		if other, seen := pending[call]; seen && other == c.Settled {
			v.repeated = c.CallID
		}
		pending[call] = !c.Settled
	}
}

func (v *inventory) markTexts(texts []string, depth int) {
	var nested []string
	for _, text := range texts {
		if t := v.texts[maphash.String(textSeed, text)]; t != nil && !t.stored {
			t.stored = true
			v.unmatched -= min(1, len(t.samples))
		} else if inner, ok := conversation.StructureIn(text); ok && depth < conversation.MaxEnvelopes {
			nested = slices.AppendSeq(nested, rawjson.Strings(inner))
		}
	}
	if nested != nil {
		v.markTexts(nested, depth+1)
	}
	if v.unmatched == 0 {
		return
	}
	for _, text := range texts {
		for phrase := range phrasesOf(text) {
			if found, wanted := v.phrases[phrase]; wanted && !found {
				v.phrases[phrase] = true
			}
		}
	}
}

// markUsage marks each way in which a file may state the counts of a response, alone or as a running total.
func (v *inventory) markUsage(u *pb.TokenUsage) {
	input, output := u.GetPromptTokens(), u.GetCompletionTokens()
	cache := u.GetCachedTokens() + u.GetCacheCreationTokens()
	for i, n := range [...]int64{
		u.GetTotalTokens(), input, output, cache, input - cache, input - u.GetCachedTokens(), output - u.GetReasoningTokens(),
	} {
		v.totals[i] += n
		for _, count := range []int64{n, v.totals[i]} {
			if _, seen := v.counts[count]; seen {
				v.counts[count] = true
			}
		}
	}
}

// isStored reports whether a record equals the text or contains most of its samples.
func (v *inventory) isStored(t *sourceText) bool {
	found := 0
	for _, sample := range t.samples {
		if v.phrases[sample] {
			found++
		}
	}
	return t.stored || 2*found > len(t.samples)
}
