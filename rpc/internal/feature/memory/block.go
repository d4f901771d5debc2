package memory

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// minLineChars is the size of the shortest item.
const minLineChars = len("[memory 2026-03-01] x\n")

// A block collects the items of a reply within its budget.
type block struct {
	limit, budget, left int
	// seen holds the texts of the items, and ids their ids.
	seen, ids       map[string]bool
	memories, turns []*pb.RecalledItem
	omitsUUIDKeys   bool
}

func newBlock(limit, budget int) *block {
	left := budget - len(graph.RecalledOpen+"\n"+graph.RecalledClose)
	return &block{limit: limit, budget: budget, left: left, seen: map[string]bool{}, ids: map[string]bool{}}
}

func (b *block) clone() *block {
	c := *b
	c.seen = maps.Clone(b.seen)
	c.ids = maps.Clone(b.ids)
	c.memories = slices.Clone(b.memories)
	c.turns = slices.Clone(b.turns)
	return &c
}

// shortenedTo returns a copy of a candidate with a part of its text.
func (c candidate) shortenedTo(text string) candidate {
	c.RecalledItem = proto.CloneOf(c.RecalledItem)
	c.Text = text
	c.Truncated = true
	return c
}

func (b *block) full() bool { return len(b.ids) == b.limit || b.left < minLineChars }

// has reports whether the block has the text of an item.
func (b *block) has(c candidate) bool { return b.seen[c.words()] }

// words returns the text without differences of white space.
func (c candidate) words() string { return strings.Join(strings.Fields(c.Text), " ") }

// add adds an item, or its snippet if the item has more than `most` characters. It reports whether the block has the
// whole text.
func (b *block) add(c candidate, most int) (whole bool) {
	words := c.words()
	if b.ids[c.Id] || b.seen[words] || b.full() {
		return b.seen[words]
	}
	chars := b.size(c.RecalledItem)
	if chars > most {
		c = c.shortenedTo(c.snippet())
		chars = b.size(c.RecalledItem)
	}
	if chars > b.left && len(b.ids) == 0 { // shorten the best item rather than omit it
		c = c.shortenedTo(clip(c.Text, utf8.RuneCountInString(c.Text)-(chars-b.left)))
		chars = b.size(c.RecalledItem)
	}
	if chars > b.left {
		return false
	}
	b.seen[words] = true
	b.ids[c.Id] = true
	b.left -= chars
	if c.Kind == memoryKind {
		b.memories = append(b.memories, c.RecalledItem)
	} else {
		b.turns = append(b.turns, c.RecalledItem)
	}
	return !c.Truncated
}

// addAlternately alternates between memories and turns, because the scores of two searches are not comparable.
func (b *block) addAlternately(memories, turns []candidate) {
	for i := range max(len(memories), len(turns)) {
		for _, list := range [][]candidate{memories, turns} {
			most := b.left
			if len(memories)+len(turns) > 1 && b.limit > 1 {
				most = min(b.left, max(b.budget/2, 2*snippetChars)) // one long text must not displace all others
			}
			if i < len(list) {
				b.add(list[i], most)
			}
		}
	}
}

// addInOrder adds the items that fit. Unless all do, long ones become snippets, so that they do not displace the others.
// The first may take half of the space, if it has any relevance.
func (b *block) addInOrder(items []candidate) {
	total := 0
	for _, c := range items {
		total += utf8.RuneCountInString(c.Text) + minLineChars
	}
	allFit := total <= b.left
	for i, c := range items {
		if b.full() {
			return
		}
		most := 2 * snippetChars
		if allFit {
			most = b.left
		} else if i == 0 && c.Relevance > 0 {
			most = max(most, b.left/2)
		}
		if len(c.Text) > utf8.UTFMax*most { // saves formatting a long text
			c = c.shortenedTo(c.snippet())
		}
		b.add(c, min(most, b.left))
	}
}

// addLeaving is like addInOrder, but reserves chars characters and count items for a later addition.
func (b *block) addLeaving(items []candidate, chars, count int) {
	b.left -= chars
	b.limit -= count
	b.addInOrder(items)
	b.left += chars
	b.limit += count
}

func (b *block) reply() *pb.RecallResponse {
	reply := &pb.RecallResponse{Items: slices.Concat(b.memories, b.turns)}
	for _, item := range reply.Items {
		reply.Text += line(item, b.showsKey(item))
		reply.MemoryIds = append(reply.MemoryIds, item.Id)
	}
	if reply.Text != "" {
		reply.Text = graph.RecalledOpen + "\n" + reply.Text + graph.RecalledClose
	}
	return reply
}

var (
	blockTag   = regexp.MustCompile(`(?i)(recalled)-(context)`)
	lineBreaks = strings.NewReplacer(
		"\r\n", "\n  ", "\n", "\n  ", "\r", "\n  ", "\v", "\n  ", "\f", "\n  ", "\u0085", "\n  ", "\u2028", "\n  ", "\u2029", "\n  ",
	)
)

// line formats an item. Stored text can neither end the block nor begin a line, where it would pass for another item.
func line(item *pb.RecalledItem, withKey bool) string {
	heading := item.Kind
	if item.Timestamp != nil {
		heading += " " + item.Timestamp.AsTime().Format(time.DateOnly)
	}
	if item.SupersededBy != "" {
		heading += " superseded"
	}
	if withKey {
		heading += " " + clip(item.Key, 64)
	}
	text := "[" + heading + "] " + item.Text
	if strings.Contains(strings.ToLower(text), "recalled-") { // much faster than the pattern
		text = blockTag.ReplaceAllString(text, "$1 $2")
	}
	return lineBreaks.Replace(text) + "\n"
}

var uuidPattern = regexp.MustCompile(`^(?i)[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}$`)

func (b *block) showsKey(item *pb.RecalledItem) bool {
	if item.Key == "" || item.Key == item.Id {
		return false
	}
	return !b.omitsUUIDKeys || !uuidPattern.MatchString(item.Key)
}

// size returns the characters that an item takes in the block.
func (b *block) size(item *pb.RecalledItem) int {
	return utf8.RuneCountInString(line(item, b.showsKey(item)))
}

// turnSize is like [block.size] for a turn, which has no key.
func turnSize(item *pb.RecalledItem) int { return utf8.RuneCountInString(line(item, false)) }

// clip returns at most chars code points, the last of which marks a cut.
func clip(text string, chars int) string {
	if utf8.RuneCountInString(text) <= chars {
		return text
	}
	return truncate.RunesMarked(text, max(chars-1, 0))
}
