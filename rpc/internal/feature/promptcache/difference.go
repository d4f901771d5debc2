package promptcache

// This file locates a difference in the stored text of two calls, and describes it.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// The kinds of a difference.
const (
	kindText       = "text"
	kindWhitespace = "whitespace"
	kindKeyOrder   = "key_order"
	kindOrder      = "order"
	kindAdded      = "added"
	kindRemoved    = "removed"
	kindMasked     = "masked"
)

// excerptBytes is how far an excerpt reaches on each side of a difference.
const excerptBytes = 60

// difference returns the first difference between a call and the earlier call, or nil if the cause is not a change.
func (a *Analyzer) difference(c *call, d diagnosis) (diff *pb.CacheDifference) {
	switch d.cause {
	case modelChanged:
		diff = &pb.CacheDifference{Part: "model", Index: index(0), Kind: kindText, Before: d.earlier.model, After: c.model}
	case toolsChanged:
		diff = a.toolsDifference(d.earlier.recorded.ToolsEntryId, c.recorded.ToolsEntryId)
		diff.Part = "tools"
	case systemChanged:
		diff = &pb.CacheDifference{Kind: kindKeyOrder}
		if i := firstUnequal(d.earlier.system, c.system, a.sameMessage); i >= 0 {
			diff = messageDifference(a.item(at(d.earlier.system, i), true), a.item(at(c.system, i), true))
			diff.Index = index(i)
		}
		diff.Part = "system"
	case messagesChanged, historyShortened:
		diff = &pb.CacheDifference{Kind: kindKeyOrder}
		if i := d.sharedTurns; i < d.earlier.turns {
			was := a.item(a.turn(d.earlier, i), d.earlier.sawReasoning(i))
			diff = messageDifference(was, a.item(a.turn(c, i), c.sawReasoning(i)))
			diff.Index = index(i)
		}
		diff.Part = "messages"
	}
	return diff
}

func index(i int) *int32 { return new(int32(i)) } // #nosec G115 -- a call is at most 32 MiB

// at returns the element at an index, or "" past the end of the list.
func at(list []string, i int) string {
	if i < len(list) {
		return list[i]
	}
	return ""
}

// firstUnequal returns the first index at which two lists differ, or -1 for equal lists.
func firstUnequal(x, y []string, equal func(x, y string) bool) int {
	for i := range max(len(x), len(y)) {
		if !equal(at(x, i), at(y, i)) {
			return i
		}
	}
	return -1
}

// item returns the message of an entry. Without an id, the item has no role.
func (a *Analyzer) item(entryID string, withReasoning bool) recorded.Item {
	if entryID == "" {
		return recorded.Item{}
	}
	it, err := recorded.ReadItem(a.view, a.entry(entryID))
	if a.ok(err) && !withReasoning {
		it.Parts = slices.DeleteFunc(it.Parts, func(p message.Part) bool { return p.Kind == message.Reasoning })
	}
	return it
}

func messageDifference(was, is recorded.Item) *pb.CacheDifference {
	if was.Deleted || was.Refused || is.Deleted || is.Refused {
		return &pb.CacheDifference{Kind: kindMasked}
	}
	before, after := was.Text(), is.Text()
	if before == after || before == "" || after == "" { // tool calls, media, reasoning or the role differ
		before, after = wholeText(was, is), wholeText(is, was)
	}
	isMasked := was.Changed || is.Changed || strings.Contains(before, message.MaskedCredential)
	if before == after && isMasked {
		return &pb.CacheDifference{Kind: kindMasked}
	}
	return textDifference(before, after)
}

// wholeText returns a message as JSON. It returns only the text if the message is absent, or if that text distinguishes
// it from the other message.
func wholeText(it, other recorded.Item) string {
	text := it.Text()
	if isAbsent := it.Role == ""; isAbsent {
		return text
	}
	if text != "" && text != other.Text() {
		return text
	}
	return message.JSONText(it.Message.Chat())
}

func (a *Analyzer) toolsDifference(wasID, isID string) *pb.CacheDifference {
	if a.sameMessage(wasID, isID) {
		return &pb.CacheDifference{Kind: kindKeyOrder}
	}
	was, is := a.item(wasID, false), a.item(isID, false)
	before, namesBefore := definitions(was.Text())
	after, namesAfter := definitions(is.Text())
	i := firstUnequal(before, after, func(x, y string) bool { return x == y })
	beforeIsMasked := wasID != "" && before == nil
	afterIsMasked := isID != "" && after == nil
	if i < 0 || beforeIsMasked || afterIsMasked {
		return messageDifference(was, is)
	}
	diff := &pb.CacheDifference{Before: excerpt(at(namesBefore, i), 0), After: excerpt(at(namesAfter, i), 0)}
	switch {
	case diff.Before == diff.After:
		diff = textDifference(at(before, i), at(after, i))
	case i < len(before) && !slices.Contains(namesAfter, namesBefore[i]):
		diff.Kind = kindRemoved
	case !slices.Contains(namesBefore, at(namesAfter, i)):
		diff.Kind = kindAdded
	default:
		diff.Kind = kindOrder
	}
	diff.Index = index(i)
	return diff
}

// definitions returns the JSON and the name of each tool, or nil if a plugin has masked a part of the syntax.
func definitions(text string) (texts, names []string) {
	tools, _ := decodeJSON(text).([]any)
	for _, tool := range tools {
		texts = append(texts, message.JSONText(tool))
		names = append(names, strings.Join(message.ToolNames([]any{tool}), ", "))
	}
	return texts, names
}

// decodeJSON returns the value of a JSON text, or nil if the text is not JSON.
func decodeJSON(text string) (value any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if decoder.Decode(&value) != nil || strings.TrimSpace(text[decoder.InputOffset():]) != "" {
		return nil
	}
	return value
}

// sortKeys sorts the object keys in the part of a text from the first bracket to the last. If that part is not JSON, it
// returns the text unchanged.
func sortKeys(text string) string {
	start, end := strings.IndexAny(text, "{["), strings.LastIndexAny(text, "}]")+1
	if start < 0 || end <= start {
		return text
	}
	if value := decodeJSON(text[start:end]); value != nil {
		return text[:start] + message.JSONText(value) + text[end:]
	}
	return text
}

func textDifference(before, after string) *pb.CacheDifference {
	if before == after {
		return &pb.CacheDifference{Kind: kindKeyOrder}
	}
	offset := runeStart(before, commonPrefix(before, after))
	diff := &pb.CacheDifference{Kind: kindText, Offset: *index(offset)}
	diff.Before, diff.After = excerpt(before, offset), excerpt(after, offset)
	withoutSpace := strings.NewReplacer(" ", "", "\t", "", "\r", "", "\n", "", "\u00a0", "").Replace
	switch {
	case before == "":
		diff.Kind = kindAdded
	case after == "":
		diff.Kind = kindRemoved
	case withoutSpace(before) == withoutSpace(after):
		diff.Kind = kindWhitespace
	case sortKeys(before) == sortKeys(after):
		diff.Kind = kindKeyOrder
	}
	return diff
}

// runeStart moves an offset back to the beginning of its character.
func runeStart(text string, offset int) int {
	for offset > 0 && offset < len(text) && !utf8.RuneStart(text[offset]) {
		offset--
	}
	return offset
}

// excerpt returns the sentence or line around an offset. An ellipsis marks a cut within it.
func excerpt(text string, offset int) string {
	start, end := runeStart(text, max(0, offset-excerptBytes)), runeStart(text, min(len(text), offset+excerptBytes))
	isBreak := func(i int) bool {
		endsSentence := i > 0 && text[i] == ' ' && strings.IndexByte(".!?", text[i-1]) >= 0
		return text[i] == '\n' || endsSentence
	}
	head, tail := text[start:offset], text[offset:end]
	if start > 0 {
		head = "…" + head
	}
	if end < len(text) {
		tail += "…"
	}
	for i := start; i < offset-1; i++ {
		if isBreak(i) {
			head = text[i+1 : offset]
		}
	}
	for i := end - 1; i > offset; i-- {
		if isBreak(i) {
			tail = text[offset:i]
		}
	}
	return head + tail
}

// summary says in one sentence what happened.
func summary(c *call, d diagnosis, diff *pb.CacheDifference) string {
	switch {
	case d.cause == hit:
		return fmt.Sprintf("the provider read %d of %d input tokens from its cache", c.cachedTokens, c.promptTokens)
	case d.cause == firstCall:
		return "no earlier call of this session belongs to the same conversation"
	case d.cause == expired:
		pause := c.start.Sub(d.earlier.start).Round(time.Second)
		if !c.hasInput() {
			return fmt.Sprintf("%v passed since the previous call", pause)
		}
		return fmt.Sprintf("nothing differs, but %v passed since the previous call", pause)
	case d.cause == modelChanged:
		return fmt.Sprintf("model changes from %q to %q", diff.Before, diff.After)
	case d.cause == historyShortened:
		return fmt.Sprintf("history is shortened at message %d", diff.GetIndex()+1)
	case diff != nil:
		return describe(diff)
	case c.promptTokens == 0:
		return "the call reported no input tokens"
	case d.lostTokens > 0:
		return "the token counts show a miss, but its cause cannot be known without the requests"
	case !c.hasInput():
		return "the whole input of this call was not recorded"
	case d.match == nil:
		return "no recent call with a recorded input belongs to the same conversation"
	case c.recorded.Sent == nil || d.earlier.recorded.Sent == nil:
		return "the messages do not differ, but the exact bytes of the requests were not recorded"
	}
	return "nothing differs: the prefix may be too short, or the provider's caching is off or not reported"
}

func describe(diff *pb.CacheDifference) string {
	subject := map[string]string{"tools": "tool list", "system": "system prompt", "messages": "history"}[diff.Part]
	place := ""
	if text := cmp.Or(diff.After, diff.Before); text != "" {
		place = fmt.Sprintf(" at %q", text)
	}
	switch diff.Kind {
	case kindWhitespace:
		return subject + " changes only in white space" + place
	case kindKeyOrder:
		return subject + " changes only in key order or JSON formatting" + place
	case kindOrder:
		return fmt.Sprintf("%s is reordered: %q takes the place of %q", subject, diff.After, diff.Before)
	case kindAdded:
		return fmt.Sprintf("%s gains %q", subject, diff.After)
	case kindRemoved:
		return fmt.Sprintf("%s loses %q", subject, diff.Before)
	case kindMasked:
		return subject + " changes in text that is masked or deleted"
	}
	return subject + " changes" + place
}
