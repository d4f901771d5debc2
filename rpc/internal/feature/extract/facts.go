package extract

// This file selects the memories that the model sees, and checks the facts that it returns.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const (
	maxFacts = 100
	// maxFactBytes bounds the text and the quote of a fact, and the text of a memory that a fact may supersede.
	maxFactBytes = 1000
	// maxShown bounds the memories that the model sees. They are chosen from at most maxCandidates nearest and
	// maxCandidates newest memories.
	maxShown, maxCandidates = 100, 100
	// maxInputBytes bounds the messages, the memories and a team's instructions together. A memory's id and date take at most as many
	// tokens as shownOverhead bytes of text.
	maxInputBytes, shownOverhead = 13_000, 140
	// The memories nearest to the facts of an answer are found by up to maxFactQueries recalls, nearPerFact for each fact.
	maxFactQueries   = 8
	nearPerFact      = 3
	minNearRelevance = 0.08
	// Limits of the session metadata that a memory gets. They leave space for the entries of extraction and of plugins.
	maxCopiedEntries, maxCopiedBytes = 40, 6 << 10
)

// inScope reports whether a node is a current memory of exactly the run's namespace, and not of another user.
func (r *run) inScope(st *txn.Snapshot, s *session, n *pb.Node) bool {
	return stored.Current(stored.Memory(n), st.Now) && r.belongsTo(st, s, n)
}

// belongsTo is like inScope, but also accepts a memory that is not current.
func (r *run) belongsTo(st *txn.Snapshot, s *session, n *pb.Node) bool {
	if !slices.Equal(stored.Memory(n).Namespace, r.reply.Namespace) || isFromPrivateChat(st, n) {
		return false
	}
	identity := func(key, resolved string) string {
		value, digest, _ := subject.Split(resolved)
		return cmp.Or(digest, st.Digester().Digest(key, value))
	}
	metadata := st.Digester().ResolveMemory(n)
	return !slices.ContainsFunc(subject.UserKeys(), func(key string) bool {
		return metadata[key] != "" && s.metadata[key] != "" && identity(key, metadata[key]) != identity(key, s.metadata[key])
	})
}

// isFromPrivateChat reports whether a memory came from a session that was marked as private since, or cannot be read.
func isFromPrivateChat(st *txn.Snapshot, n *pb.Node) bool {
	return slices.ContainsFunc(stored.Memory(n).SessionIds, func(id string) bool {
		s, err := stored.Decode(st.Graph.NodeByID(id))
		if s.Node == nil && stored.HasPrivateMark(stored.Memory(n).Metadata) { // the deletion of a private session marks its memories
			return true
		}
		isPrivate, privateErr := stored.IsPrivateChat(st.Graph, id, s.GetSession())
		return err != nil || privateErr != nil || isPrivate
	})
}

// lacksUser reports whether the session has a user and a memory has none. A recall by user does not find that memory.
func lacksUser(s *session, n *pb.Node) bool {
	return subject.HasUserKey(s.metadata) && !subject.HasUserKey(stored.Memory(n).GetMetadata())
}

// A shownMemory is a memory as the model sees it.
type shownMemory struct {
	ID   string `json:"id"`
	Date string `json:"date"`
	Text string `json:"text,omitempty"`
	// Until is the last day of a memory that is limited in time.
	Until string `json:"until,omitempty"`
	// Unassigned is true if the memory lacks the user, or is an orphan. A fact does not count as known because of it.
	Unassigned bool `json:"unassigned,omitempty"`
}

// memoryID returns the id of the memory, also for a part of a JSON value.
func (m shownMemory) memoryID() string {
	id, _, _ := strings.Cut(m.ID, partSeparator)
	return id
}

// candidates returns the ids of the memories under the namespace: those nearest to a batch, and then the newest.
func (r *run) candidates(ctx context.Context, b *batch) (ids []string, err error) {
	newest, err := r.Memories.List(ctx, &pb.ListMemoriesRequest{Namespace: r.reply.Namespace, NewestFirst: true, Limit: maxCandidates})
	if err != nil || len(newest.Memories) == 0 {
		return nil, err
	}
	ids, err = r.nearest(ctx, b.query(), 0)
	for _, m := range newest.Memories {
		ids = appendNew(ids, m.Id)
	}
	return ids, err
}

func (b *batch) query() string {
	var query strings.Builder
	for _, p := range b.passages {
		query.WriteString(strings.TrimSpace(p.PreviousAnswer+" "+p.Text) + "\n")
	}
	return query.String()
}

func appendNew(ids []string, more ...string) []string {
	for _, id := range more {
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// nearest returns the ids of the memories that have some relevance to a text, best first.
func (r *run) nearest(ctx context.Context, text string, floor float64) (ids []string, err error) {
	reply, err := r.recallByMeaning(ctx, &pb.RecallRequest{
		Q: text, Namespace: r.reply.Namespace, MemoriesOnly: true, MinRelevance: &floor, Limit: maxCandidates, MaxChars: 100_000,
	})
	if refused(err) { // search is off, or a plugin refuses the query
		r.warn("the model saw the newest memories instead of the nearest: " + err.Error())
		return nil, nil
	}
	items := reply.GetItems() // pinned memories come first, however far they are
	slices.SortStableFunc(items, func(a, b *pb.RecalledItem) int { return cmp.Compare(b.Relevance, a.Relevance) })
	for _, item := range items {
		if item.Relevance >= floor {
			ids = append(ids, item.Id)
		}
	}
	return ids, err
}

// overloadPause is how long extraction waits before it repeats a query that the local model has shed.
const overloadPause = 100 * time.Millisecond

// recallByMeaning waits out an overload of the local model. Words alone could miss the fact to supersede or to forget.
func (r *run) recallByMeaning(ctx context.Context, req *pb.RecallRequest) (*pb.RecallResponse, error) {
	for {
		reply, err := r.Memories.Recall(ctx, req)
		if !slices.Contains(reply.GetWarnings(), search.OverloadWarning) {
			return reply, err
		}
		select {
		case <-time.After(overloadPause):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// nearFacts returns the ids of the memories that an output names, or that its facts resemble. A fact is worded like the
// memory that it replaces, whereas the message that states the fact may use other words.
func (r *run) nearFacts(ctx context.Context, out output, shown []string) (ids []string, err error) {
	for _, request := range out.requests {
		if request.MemoryID != "" {
			ids = appendNew(ids, request.MemoryID)
		}
	}
	var texts []string
	for _, f := range out.facts {
		if slices.Contains(shown, string(f.Supersedes)) {
			ids = appendNew(ids, string(f.Supersedes))
		} else if len(f.Text) <= maxFactBytes {
			texts = append(texts, f.Text)
		}
	}
	for group := range slices.Chunk(texts, len(texts)/maxFactQueries+1) {
		near, err := r.nearest(ctx, strings.Join(group, "\n"), minNearRelevance)
		if err != nil {
			return nil, err
		}
		ids = appendNew(ids, near[:min(len(near), nearPerFact*len(group))]...)
	}
	return ids, nil
}

// refused reports whether an error would recur with the same input.
func refused(err error) bool {
	_, byPlugin := errors.AsType[*sdk.Refusal](err)
	return byPlugin || errors.Is(err, graph.Invalid) || errors.Is(err, graph.Precondition)
}

// shownKinds says whether the model sees JSON memories too.
type shownKinds int

const (
	onlyTexts shownKinds = iota
	textsAndValues
)

// memoriesToShow returns the first memories that fit, after the plugins.
func (r *run) memoriesToShow(t *txn.Txn, b *batch, ids []string, kinds shownKinds) (shown []shownMemory, err error) {
	err = r.view(t, func(st *txn.Snapshot, s *session) error {
		left := maxInputBytes - min(b.bytes, maxBatchBytes) - b.requestBytes - len(r.addedInstructions())
		withheld := r.Memories.Quarantined(st)
		terms := search.TermsOf(b.query())
		for _, id := range ids {
			n, err := stored.Decode(st.Graph.NodeByID(id))
			isReachable, reachErr := r.isReachable(st, s, n.Node)
			if err := cmp.Or(err, reachErr); err != nil {
				return err
			}
			if !isReachable || !withheld.Allows(id) || len(shown) == maxShown || left <= shownOverhead {
				continue
			}
			entries := []shownMemory{r.shownText(s, n.Node)}
			if m := stored.Memory(n.Node); kinds == textsAndValues && m.Json != "" {
				entries = shownParts(st, m, terms)
			}
			for _, entry := range entries {
				fits := entry.Text != "" && len(entry.Text) <= min(left-shownOverhead, maxFactBytes) && len(shown) < maxShown
				if !fits {
					continue
				}
				refusal, err := t.ScreenText(&pb.Node{Id: id, SessionId: s.Id}, "extraction", &entry.Text)
				if err != nil {
					return err
				}
				if refusal == nil {
					shown = append(shown, entry)
					left -= len(entry.Text) + shownOverhead
				}
			}
		}
		return withheld.Err()
	})
	return shown, err
}

// shownText returns a text memory as the model sees it. One sentence cannot replace a long text, so the model sees only its
// beginning, and only if a request could forget it.
func (r *run) shownText(s *session, n *pb.Node) shownMemory {
	m := stored.Memory(n)
	text := m.Text
	if r.config.Forget {
		text = text[:cutAt(text, maxFactBytes)]
	}
	if stored.HasForgottenStrings(m) {
		text = ""
	}
	return shownMemory{
		ID: m.Id, Date: dateOf(stored.SaidAt(m).AsTime().UnixNano()), Text: text, Until: lastDay(m),
		Unassigned: lacksUser(s, n) || m.SupersededBy != "",
	}
}

// A proposal is a fact with the result of its checks.
type proposal struct {
	fact
	// put and source are set if the fact has passed the checks that need no state; rejected is set otherwise.
	put      *memory.Put
	source   *pb.Node
	rejected *pb.RejectedFact
	// message is the index of its passage in the batch.
	message int
	// writtenAfter is the earliest time at which its message may have been written.
	writtenAfter int64
	// previousIDs has the assistant's answers that the fact may rest on. They become sources, so that a quarantine reaches it.
	previousIDs []string
}

func (f fact) reject(reason, message string) *pb.RejectedFact {
	clip := func(text string) string { return text[:cutAt(text, maxFactBytes)] }
	return &pb.RejectedFact{Text: clip(f.Text), Quote: clip(f.Quote), Reason: reason, Message: message}
}

// propose checks a fact against what the model saw, and passes its memory to the plugins.
func (r *run) propose(t *txn.Txn, s *session, f fact, b *batch, shown []string) (proposal, error) {
	f.Text, f.Quote = strings.TrimSpace(graph.WithoutRecalled(f.Text)), strings.TrimSpace(f.Quote)
	p, source := proposal{fact: f}, quoted(b.ownPassages(), f.Quote)
	switch {
	case f.Text == "" || len(f.Text) > maxFactBytes || len(f.Quote) > maxBatchBytes:
		p.rejected = f.reject("invalid", fmt.Sprintf("its text must have 1 to %d bytes, and its quote at most %d", maxFactBytes, maxBatchBytes))
	case source == nil:
		p.rejected = f.reject("quote_not_found", "its quote is in no message of the user, or is too short")
	case f.Supersedes != "" && !slices.Contains(shown, string(f.Supersedes)):
		p.Supersedes = ""
		r.warn("a fact from message " + source.prompt.Id + " replaces no memory, because it names one that the model was not shown")
	}
	if p.rejected != nil {
		return p, nil
	}
	p.Quote = source.asWritten(f.Quote)
	id, date := txn.NewID(), graph.Timestamp(graph.Time(source.prompt))
	m := &pb.Memory{
		Id: id, Key: id, Namespace: r.reply.Namespace, Text: f.Text, Pinned: f.Pinned, SourceIds: []string{source.prompt.Id},
		CreatedAt: date, UpdatedAt: date,
	}
	var originals [][]byte
	m.Metadata, originals = copyMetadata(s.metadata)
	m.Metadata[stored.QuoteMetadata] = p.Quote[:cutAt(p.Quote, maxFactBytes)]
	m.Metadata[stored.ExtractedByMetadata] = r.model.name
	f.addCues(m.Metadata)
	changed, err := t.ScreenMemory(m, "")
	if err == nil {
		err = graph.CheckMemory(m)
	}
	if refused(err) {
		p.rejected = f.reject("refused", err.Error())
		return p, nil
	}
	p.put = &memory.Put{Memory: m, SubjectDigests: append(originals, changed...)}
	p.source = source.prompt
	p.writtenAfter = source.writtenAfter
	r.setEnd(&p)
	p.previousIDs = b.previousAnswerIDs(f.Quote)
	p.message = slices.IndexFunc(b.passages, func(other passage) bool { return other.prompt == source.prompt })
	return p, err
}

// addCues adds the entries that say when a fact matters to the metadata of its memory.
func (f fact) addCues(metadata map[string]string) {
	cues, _ := f.Cues.(string)
	cues = strings.TrimSpace(graph.WithoutRecalled(cues))
	if cues != "" {
		metadata[stored.CuesMetadata] = cues[:cutAt(cues, maxFactBytes)]
	}
	if isBasic, _ := f.Basic.(bool); isBasic {
		metadata[stored.BasicMetadata] = "true"
	}
}

// copyMetadata returns the metadata of a session for its memories, so that one filter finds both, and the digests of the
// originals of masked values. An erasure also finds a memory by the entries that do not fit.
func copyMetadata(from subject.Resolved) (metadata map[string]string, originals [][]byte) {
	metadata, left := map[string]string{}, maxCopiedBytes
	for _, key := range slices.Concat(subject.UserKeys(), slices.Sorted(maps.Keys(from))) {
		value, digest, _ := subject.Split(from[key])
		own := slices.Contains([]string{stored.SessionKeyMetadata, recorded.PreviousSessionMetadata, txn.AddressEntry, subject.UserSourceKey}, key)
		isCopied := metadata[key] != ""
		fits := len(metadata) < maxCopiedEntries && len(key)+len(value) <= left
		isWanted := !own && value != "" && !isCopied
		if !isWanted || !fits {
			continue
		}
		metadata[key] = value
		left -= len(key) + len(value)
		if digest != "" {
			originals = append(originals, []byte(digest))
		}
	}
	return metadata, originals
}
