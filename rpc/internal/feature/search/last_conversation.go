package search

// This file selects the turns for a question such as "Where did we leave off?".

import (
	"cmp"
	"regexp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// closingTurns is how many turns from the end of a conversation are returned, besides its first turn.
const closingTurns = 6

var (
	// lastConversation has no bare "last time", which is also in "The last time I flew, I was sick".
	lastConversation = regexp.MustCompile(`(?i)\b(?:` +
		`(?:last|previous|latest|earlier|(?:most )?recent) (?:conversation|chat|discussion)s?|our (?:last|previous) (?:session|talk)` +
		`|(?:we|i) (?:leave|left) off|where were we|what were we (?:talking about|discussing|working on|doing)` +
		`|last time,? (?:we|you)|we last (?:talk|spoke|speak|chat|discuss)\w*)\b`)
	lastTime = regexp.MustCompile(`(?i)\b(?:we|you|ask|asked|say|said)\b[^.?!\n]{0,80}\b(last time)\b`)
	// A word that matches continuingVerb or reportingVerb is not a subject of the question.
	continuingVerb = regexp.MustCompile(`(?i)^(?:continue|resume|pick|let|please|cover|covered)$`)
)

// lastConversationPhrases returns the ranges of the question that refer to the last conversation.
func (q *Question) lastConversationPhrases() [][]int {
	phrases := lastConversation.FindAllStringIndex(q.text, maxDates)
	for _, match := range lastTime.FindAllStringSubmatchIndex(q.text, maxDates) {
		phrases = append(phrases, match[2:])
	}
	return phrases
}

// AsksOnlyForLastConversation reports whether the question refers to the last conversation, and has no other subject.
func (q *Question) AsksOnlyForLastConversation() bool {
	phrases := q.lastConversationPhrases()
	return len(phrases) > 0 && !slices.ContainsFunc(q.words, func(w contentWord) bool {
		text := q.text[w.start:w.end]
		isVerb := reportingVerb.MatchString(text) || sayingVerb.MatchString(text) || continuingVerb.MatchString(text)
		return !isVerb && w.evidence != weak && !w.isWithin(phrases)
	})
}

// OfLastConversation returns the first and the closing turns of the session with the latest turn, oldest first, if the
// question refers to that conversation.
func (t Turns) OfLastConversation(q *Question) ([]*pb.SearchHit, error) {
	if len(q.lastConversationPhrases()) == 0 {
		return nil, nil
	}
	if err := t.run.startScanning(); err != nil {
		return nil, err
	}
	defer t.run.stopScanning()
	documents, err := t.documentsAt(namedTimes{})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(documents, func(a, b document) int {
		return cmp.Or(cmp.Compare(b.time, a.time), cmp.Compare(b.position, a.position))
	})
	latest, rest, err := t.firstAccepted(q, documents, 1)
	if len(latest) == 0 {
		return nil, err
	}
	session := documents[len(documents)-len(rest)-1].session
	rest = slices.DeleteFunc(rest, func(d document) bool { return d.session != session })
	closing, rest, err := t.firstAccepted(q, rest, closingTurns-1)
	if err != nil {
		return nil, err
	}
	slices.Reverse(rest)
	opening, _, err := t.firstAccepted(q, rest, 1)
	hits := slices.Concat(latest, closing, opening)
	slices.Reverse(hits)
	return hits, err
}

// firstAccepted returns up to limit accepted turns with a text, and the documents after the last one that it read.
func (t Turns) firstAccepted(q *Question, documents []document, limit int) (hits []*pb.SearchHit, rest []document, _ error) {
	read := 0
	for ; read < min(len(documents), maxTurnsRead) && len(hits) < limit; read++ {
		n, err := stored.Decode(t.run.State.Graph.NodeAt(documents[read].position))
		if err != nil {
			return nil, nil, err
		}
		text := n.GetPrompt().GetContent() + n.GetResponse().GetContent()
		if text != "" && t.accept(n.Node) {
			hits = append(hits, &pb.SearchHit{Node: n.Node, Snippet: q.Snippet(text)})
		}
	}
	return hits, documents[read:], nil
}
