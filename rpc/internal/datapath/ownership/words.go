package ownership

// This file holds the words of a subject within a bound, for the time of a search. A user with 5 MB of chat has four million
// phrases. If only one million fit, her prompts are searched, and the answers that find no room count as unsearched.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// phraseBytes is the memory of a phrase, with its part of its subject's filter and of the scan's.
	phraseBytes = 16 + 2*filterBytes
	// phrasesPerMessage is the memory of a message itself, in phrases.
	phrasesPerMessage = 8
	// A compaction sorts all phrases, so it waits until 1/compactShare of the capacity is new.
	compactShare = 16
)

// A moment is the time of a record. An undated one has the time of its import, which only shows that it is no later.
type moment struct {
	time      int64
	isUndated bool
}

func momentOf(n *pb.Node, in *session) moment {
	m := moment{time: timeOf(n)}
	if in.metadata[recorded.ImportFormatMetadata] != "" && n.Type != stored.ScoreType {
		m.isUndated = in.metadata[recorded.ImportUndatedMetadata] != "" || m.time == n.CreatedAt.AsTime().UnixNano()
	}
	return m
}

func timeOf(n *pb.Node) int64 {
	if at := stored.Span(n).GetStartTime(); at != nil {
		return at.AsTime().UnixNano()
	}
	return stored.Time(n)
}

func (m moment) isWithin(distance int64, of moment) bool {
	return !m.isUndated && !of.isUndated && max(m.time-of.time, of.time-m.time) <= distance
}

func (m moment) isWellBefore(other moment) bool {
	return !other.isUndated && m.time < other.time-nearTime
}

// A message is a prompt or an answer of the subject, or an instruction of the application in one of her sessions.
type message struct {
	moment
	isInstruction bool
	// isPart is true for the first or last paragraph of a prompt, which may be her words or the application's.
	isPart bool
	// last is the hash of its last phrase.
	last        uint64
	phraseCount int
}

// A phrase is rare unless it is common. A rare one is distinctive unless it is old: a record had it before the subject.
// The order of the fields keeps it at 16 bytes.
type phrase struct {
	// message is the first that has it.
	message         int32
	hashHigh        uint32
	hashLow         uint16
	speakers        speakers
	isCommon, isOld bool
}

// speakers has the numbers of the first others who said a phrase or sent a file.
type speakers [commonSpeakers - 1]uint16

// add reports false if a speaker is new and makes the phrase or the file common.
func (s *speakers) add(speaker uint16) bool {
	at := slices.IndexFunc(s[:], func(known uint16) bool { return known == speaker || known == 0 })
	if at >= 0 {
		s[at] = speaker
	}
	return at >= 0
}

func (p *phrase) hash() uint64 { return uint64(p.hashHigh)<<16 | uint64(p.hashLow) }

// words has the messages of one subject. Once they are complete, phrases is sorted by hash and has each phrase once.
type words struct {
	messages []message
	phrases  []phrase
	filter   phraseFilter
	// beginning has the messages by their first phrase.
	beginning map[uint64][]int32
	// times has the times of the subject's messages and sessions, in order.
	times []int64
	// compacted is the length of phrases after the last compaction.
	compacted int
}

func textOf(n *pb.Node) string {
	return cmp.Or(n.GetPrompt().GetContent(), n.GetResponse().GetContent(), n.GetRecording().GetText())
}

// eachMessage visits the subject's sessions and their messages. The live prompts come first, and the live instructions last.
func (f *finder) eachMessage(visit func(*pb.Node, *session)) {
	types := []pb.NodeType{stored.SessionType, stored.PromptType, stored.ResponseType, stored.MessageType}
	for _, t := range types {
		for _, found := range f.All {
			if found.Type != stored.SessionType || !found.Exported() {
				continue
			}
			s := f.session(found.ID)
			if !stored.IsEvicted(s.archive) {
				for n := range f.members(s, t) {
					visit(n.Node, s)
				}
			} else if t == stored.PromptType { // an archive is read only once
				f.eachMember(s, func(n stored.Node) {
					if slices.Contains(types, n.Type) {
						visit(n.Node, s)
					}
				})
			}
		}
	}
}

// sizeOfWords returns a capacity, in phrases, that all words of the subject fit.
func (f *finder) sizeOfWords() (phrases int) {
	f.eachMessage(func(n *pb.Node, _ *session) { phrases += len(textOf(n)) + (1+maxParts)*phrasesPerMessage })
	return phrases
}

// readWords returns the words of the subject that fit a capacity, and counts the other messages as unsearched.
func (f *finder) readWords(capacity int) words {
	w := words{phrases: make([]phrase, 0, capacity), beginning: map[uint64][]int32{}}
	f.eachMessage(func(n *pb.Node, in *session) {
		m := message{moment: momentOf(n, in), isInstruction: n.Type == stored.MessageType}
		w.times = append(w.times, m.time)
		text := textOf(n)
		if in.hasSeveralUsers { // a block may have been recalled for another of them
			text = graph.WithoutRecalled(text)
		}
		fits := w.addMessage(m, lettersOf(text))
		if !fits && !m.isInstruction {
			f.Unsearched++
		}
		if fits && f.mayHavePasted(n, in) {
			w.addParts(m, text)
		}
	})
	slices.Sort(w.times)
	w.compact()
	w.filter = newPhraseFilter(len(w.phrases))
	for i := range w.phrases {
		p := &w.phrases[i]
		p.isCommon = w.messages[p.message].isInstruction // the application's words, also where a prompt repeats them
		w.filter.add(p.hash())
	}
	return w
}

// mayHavePasted reports whether a node is a prompt to which the application may have added recalled text or documents.
func (f *finder) mayHavePasted(n *pb.Node, in *session) bool {
	text := n.GetPrompt().GetContent()
	if !strings.Contains(text, paragraphBreak) {
		return false
	}
	if strings.Contains(text, graph.RecalledOpen) || stored.IsEvicted(in.archive) {
		return true
	}
	documents, err := f.st.Graph.CountNodes(in.Record.Position, stored.DocumentType)
	return f.ok(err) && documents > 0
}

const (
	paragraphBreak = "\n\n"
	maxParts       = 2
)

// addParts adds the first and the last paragraph of a message that was added. A request for a title has her question
// without the documents before or after it.
func (w *words) addParts(m message, text string) {
	m.isPart = true
	first, _, _ := strings.Cut(text, paragraphBreak)
	_, last, _ := strings.CutLast(text, paragraphBreak)
	for _, paragraph := range [maxParts]string{first, last} {
		part := lettersOf(paragraph)
		m.phraseCount = part.phraseCount()
		hasRoom := len(w.phrases)+(len(w.messages)+1)*phrasesPerMessage <= cap(w.phrases)
		if m.phraseCount < minRun || !hasRoom || strings.Contains(paragraph, graph.RecalledOpen) {
			continue
		}
		m.last = part.hashAt(m.phraseCount - 1)
		at := int32(len(w.messages)) // #nosec G115 -- far fewer messages fit
		w.messages = append(w.messages, m)
		w.beginning[part.hashAt(0)] = append(w.beginning[part.hashAt(0)], at)
	}
}

// addMessage reports false if the message does not fit.
func (w *words) addMessage(m message, text letters) bool {
	m.phraseCount = text.phraseCount()
	if m.phraseCount == 0 {
		return true
	}
	room := cap(w.phrases) - (len(w.messages)+1)*phrasesPerMessage - m.phraseCount
	isWorthCompacting := len(w.phrases)-w.compacted > cap(w.phrases)/compactShare
	if len(w.phrases) > room && isWorthCompacting {
		w.compact()
	}
	if len(w.phrases) > room {
		return false
	}
	at := int32(len(w.messages)) // #nosec G115 -- far fewer messages fit
	m.last = text.hashAt(m.phraseCount - 1)
	w.messages = append(w.messages, m)
	w.beginning[text.hashAt(0)] = append(w.beginning[text.hashAt(0)], at)
	for i := range m.phraseCount {
		hash := text.hashAt(i)
		w.phrases = append(w.phrases, phrase{message: at, hashHigh: uint32(hash >> 16), hashLow: uint16(hash)}) // #nosec G115 -- 48 bits
	}
	return true
}

// compact sorts the phrases, and keeps each once, with its earliest message.
func (w *words) compact() {
	slices.SortFunc(w.phrases, func(a, b phrase) int {
		if order := cmp.Compare(a.hash(), b.hash()); order != 0 {
			return order
		}
		return cmp.Or(cmp.Compare(w.messages[a.message].time, w.messages[b.message].time), cmp.Compare(a.message, b.message))
	})
	w.phrases = slices.CompactFunc(w.phrases, func(a, b phrase) bool { return a.hash() == b.hash() })
	w.compacted = len(w.phrases)
}

// find returns the phrase with a hash, or nil.
func (w *words) find(hash uint64) *phrase {
	if !w.filter.mayHave(hash) {
		return nil
	}
	at, found := slices.BinarySearchFunc(w.phrases, hash, func(p phrase, hash uint64) int { return cmp.Compare(p.hash(), hash) })
	if !found {
		return nil
	}
	return &w.phrases[at]
}

// hasMessage reports whether a text is one of the messages.
func (w *words) hasMessage(text letters) bool {
	count := text.phraseCount()
	return count > 0 && slices.ContainsFunc(w.beginning[text.hashAt(0)], func(at int32) bool {
		return w.messages[at].phraseCount == count && w.messages[at].last == text.hashAt(count-1)
	})
}

// wroteNear reports whether the subject wrote within nearTime of an instant.
func (w *words) wroteNear(instant int64) bool {
	at, _ := slices.BinarySearch(w.times, instant-nearTime)
	return at < len(w.times) && w.times[at] <= instant+nearTime
}
