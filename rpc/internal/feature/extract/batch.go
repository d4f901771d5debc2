package extract

// This file reads the progress of a session, and selects its next batch of messages.

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Limits of a batch. With the instructions, the memories and the output, it fits into a context of 8,192 tokens.
const (
	maxBatchBytes    = 6000
	maxBatchMessages = 40
	// maxBatchRanges also counts the prompts that have no words of a user.
	maxBatchRanges = 1000
	// maxMessageBytes is how much of one message is read.
	maxMessageBytes = 256 << 10
	// maxFailures is the number of failed model calls after which a batch is abandoned.
	maxFailures = 3
)

// A session is the state, in one snapshot, of a session that is neither archived nor under a legal hold.
type session struct {
	stored.Node
	guard    *txn.Guard
	metadata subject.Resolved
	// digests is graph.SessionRecord.SubjectDigests.
	digests string
	private bool
}

// isPrivate reports whether the session is a private chat, which is read only for requests to forget.
func (s *session) isPrivate() bool { return s.private }

func readSession(st *txn.Snapshot, id string) (*session, error) {
	n, err := stored.Decode(st.Graph.NodeByID(id))
	if err != nil || n.GetSession() == nil {
		return nil, cmp.Or(err, stored.NotFound("session", "Session", id))
	}
	state, _, stateErr := st.Graph.Session(n.Record.Position)
	archive, archiveErr := st.Graph.Archive(n.Record.Position)
	metadata, err := st.Digester().Resolve(st.Graph, n.Node)
	private, privateErr := stored.IsPrivateChat(st.Graph, id, n.GetSession())
	refusal := &graph.Error{Kind: graph.Precondition, ResourceType: "session", ResourceName: id}
	switch {
	case state.State == graph.SessionArchived:
		refusal.Reason, refusal.Message = graph.ReasonSessionArchived, "the session is archived: run `memory-graph archive restore "+id+"` first"
	case archive.GetHold() != nil:
		refusal.Reason, refusal.Message = graph.ReasonHeld, "the session is under a legal hold, so extraction cannot store its progress"
	default:
		guard := &txn.Guard{ID: id, Guarded: true, Updated: state.Updated}
		return &session{n, guard, metadata, state.SubjectDigests, private}, cmp.Or(stateErr, archiveErr, privateErr, err)
	}
	return nil, refusal
}

// whole is the offset that marks a prompt as covered to its end.
const whole = math.MaxInt32

// progress is the state of extraction in a session, as its extraction nodes record it.
type progress struct {
	// covered maps a prompt to the offset up to which it is in a batch.
	covered map[string]int
	// open are the batches that are not done, oldest first. count is the number of all batches.
	open  []stored.Node
	count int64
}

func readProgress(v graph.View, session graph.Position) (progress, error) {
	p := progress{covered: map[string]int{}}
	for n, err := range stored.Walk(v, graph.Walk{Session: session, Type: stored.ExtractionType, OldestFirst: true}) {
		if err != nil {
			return p, err
		}
		state := n.Recording.GetExtraction()
		for _, m := range state.GetMessages() {
			p.covered[m.PromptId] = max(p.covered[m.PromptId], cmp.Or(int(m.End), whole))
		}
		if !state.GetDone() {
			p.open = append(p.open, n)
		}
		p.count++
	}
	return p, nil
}

// A passage is a message, or a piece of a long one, as the model sees it.
type passage struct {
	Date    string `json:"date"`
	Speaker string `json:"speaker,omitempty"`
	// PreviousAnswer is the end of the assistant's answer before a short message, and previousID is that answer's id.
	PreviousAnswer string `json:"previous_answer,omitempty"`
	previousID     string
	Text           string `json:"text"`
	// letters is what a quote is compared with.
	letters string
	// FromAnotherChat marks a later request to forget, which is not a message of the batch.
	FromAnotherChat bool `json:"from_another_chat,omitempty"`
	prompt          *pb.Node
	// writtenAfter is the result of recorded.Prompts.WrittenAfter.
	writtenAfter int64
	// isShort is true if the whole message has at most maxShortChars.
	isShort bool
}

// A batch is the messages of one model call.
type batch struct {
	*pb.Extraction
	id string
	// digest is the digest of the batch's node as it was read, and nil for a new batch. siblings counts the session's
	// batches at that time.
	digest   []byte
	siblings int64
	passages []passage
	// bytes is the size of the batch's own passages, and requestBytes the size of the requests to forget from other
	// chats.
	bytes, requestBytes int
	// skipped says which of its messages are not read in full, and why.
	skipped []string
}

// nextBatch returns the batch to work on, or nil. An abandoned batch is retried only by a request that has nothing else
// to read.
func (r *run) nextBatch(t *txn.Txn, st *txn.Snapshot, s *session) (*batch, error) {
	r.prompts = recorded.NewPrompts(st.Graph)
	p, err := readProgress(st.Graph, s.Record.Position)
	if err != nil {
		return nil, err
	}
	if err := r.readRoles(st, s); err != nil {
		return nil, err
	}
	var retry, abandoned []stored.Node
	for _, n := range p.open {
		switch state := n.Recording.GetExtraction(); {
		case slices.Contains(r.passedOver, n.Id):
		case state.GetLeasedUntil().AsTime().After(st.Now) && !(r.byJob && state.GetByJob()):
			return nil, errInProgress()
		case state.GetFailures() < maxFailures:
			retry = append(retry, n)
		default:
			abandoned = append(abandoned, n)
		}
	}
	r.abandoned = len(abandoned)
	if len(retry) > 0 {
		return r.reopen(t, st, s, retry[0])
	}
	b, err := r.newBatch(t, st, s, p)
	if err != nil || b != nil {
		return b, err
	}
	isFirstStepOfRequest := !r.byJob && r.steps == 0
	if len(abandoned) == 0 || !isFirstStepOfRequest {
		return nil, nil
	}
	r.abandoned--
	// Take the batch with the fewest failures, so that repeated requests reach all of them.
	return r.reopen(t, st, s, slices.MinFunc(abandoned, func(a, b stored.Node) int {
		return cmp.Compare(a.Recording.GetExtraction().GetFailures(), b.Recording.GetExtraction().GetFailures())
	}))
}

// reopen reads the messages of a stored batch. It leaves out those that were deleted or quarantined since.
func (r *run) reopen(t *txn.Txn, st *txn.Snapshot, s *session, n stored.Node) (*batch, error) {
	b := &batch{Extraction: n.Recording.GetExtraction(), id: n.Id, digest: graph.NodeDigest(n.Record)}
	withheld := r.Memories.Quarantined(st)
	experiments := &recorded.Experiments{View: st.Graph}
	read := r.readMessage
	if b.isPage() && r.config.Forget { // the first page has marked the request as forgotten
		read = r.readWords
	}
	for _, m := range b.Messages {
		prompt, err := stored.Decode(st.Graph.NodeByID(m.PromptId))
		if err != nil {
			return nil, err
		}
		if prompt.GetPrompt() == nil || prompt.SessionId != s.Id || !withheld.AllowsMessage(prompt.Node) {
			continue
		}
		if r.skipsExperiment(experiments, prompt) {
			continue
		}
		p, skipped, err := read(t, st, s, prompt)
		if err != nil {
			return nil, err
		}
		p.Text = withheld.DocumentsOf(s.Id).Blank(p.Text)
		end := min(cmp.Or(int(m.End), whole), len(p.Text))
		p.Text = p.Text[min(int(m.Start), end):end]
		if over := b.bytes + len(p.Text) - 2*maxBatchBytes; over > 0 { // an update has made it longer
			p.Text = p.Text[:len(p.Text)-over]
			skipped = "message " + prompt.Id + " has grown since its batch was made, and is read in part"
		}
		b.add(p, skipped, m.End == 0)
	}
	for i, p := range b.passages { // last, because a batch of an earlier release has no space set aside for them
		p, err := previousAnswers{r, t, st, s, withheld}.add(p)
		if err != nil {
			return nil, err
		}
		if b.bytes+len(p.PreviousAnswer) <= maxBatchBytes {
			b.passages[i] = p
			b.bytes += len(p.PreviousAnswer)
		}
	}
	return b, cmp.Or(withheld.Err(), experiments.Err)
}

// newBatch collects the oldest messages that are in no batch. It returns nil if there are none.
func (r *run) newBatch(t *txn.Txn, st *txn.Snapshot, s *session, done progress) (*batch, error) {
	b := &batch{Extraction: &pb.Extraction{}, id: txn.NewID(), siblings: done.count}
	withheld := r.Memories.Quarantined(st)
	experiments := &recorded.Experiments{View: st.Graph}
	unread := graph.Walk{Session: s.Record.Position, Type: stored.PromptType, OldestFirst: true, From: r.promptsRead}
	for prompt, err := range stored.Walk(st.Graph, unread) {
		if err != nil {
			return nil, err
		}
		start := done.covered[prompt.Id]
		// A message that is left out is in no batch, so it is read once its quarantine is lifted or a request includes
		// it.
		if start == whole || !withheld.AllowsMessage(prompt.Node) || r.skipsExperiment(experiments, prompt) {
			if len(b.Messages) == 0 {
				r.promptsRead = placeOf(prompt)
			}
			continue
		}
		p, skipped, err := r.readMessage(t, st, s, prompt)
		if err == nil {
			p, err = previousAnswers{r, t, st, s, withheld}.add(p)
		}
		if err != nil {
			return nil, err
		}
		p.Text = withheld.DocumentsOf(s.Id).Blank(p.Text)
		rest := p.Text[min(start, len(p.Text)):]
		if b.bytes > 0 && b.bytes+len(rest)+len(p.PreviousAnswer) > maxBatchBytes {
			break
		}
		m := &pb.MessageRange{PromptId: prompt.Id, Start: uint32(start)}
		p.Text = rest[:cutAt(rest, maxBatchBytes)]
		if len(p.Text) < len(rest) {
			m.End = uint32(start + len(p.Text))
		}
		b.Messages = append(b.Messages, m)
		b.add(p, skipped, m.End == 0)
		if m.End != 0 || len(b.passages) == maxBatchMessages || len(b.Messages) == maxBatchRanges {
			break
		}
	}
	if err := cmp.Or(withheld.Err(), experiments.Err); err != nil || len(b.Messages) == 0 {
		return nil, err
	}
	return b, nil
}

// skipsExperiment reports whether a prompt is left out because it was sent only in experiments. If so, it adds a
// warning to the reply, unless the job runs the extraction.
func (r *run) skipsExperiment(experiments *recorded.Experiments, prompt stored.Node) bool {
	skips := !r.includesExperiments && experiments.Own(prompt.Node)
	if skips && !r.byJob {
		r.warn("messages in the environment experiment are read only with include_experiments")
	}
	return skips
}

func placeOf(n stored.Node) *graph.Place {
	return &graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position}
}

// add adds a passage unless it is empty. What was skipped of a message is reported with its last piece.
func (b *batch) add(p passage, skipped string, last bool) {
	if skipped != "" && last {
		b.skipped = append(b.skipped, skipped)
	}
	b.bytes += len(p.Text) + len(p.PreviousAnswer)
	p.Text = strings.TrimSpace(strings.ToValidUTF8(p.Text, ""))
	p.letters = lettersOf(p.Text)
	if p.Text != "" {
		b.passages = append(b.passages, p)
	}
}

// readMessage is readWords, except that a forgotten prompt has no words.
func (r *run) readMessage(t *txn.Txn, st *txn.Snapshot, s *session, prompt stored.Node) (p passage, skipped string, err error) {
	if excluded, err := memory.IsExcludedFromExtraction(st, prompt.Node); err != nil || excluded {
		return p, "", err
	}
	return r.readWords(t, st, s, prompt)
}

// readWords returns the user's words in a prompt, after the plugins have run on them. Plugins ran when the prompt was
// stored, but more may have been enabled since. skipped says why words are left out.
func (r *run) readWords(t *txn.Txn, st *txn.Snapshot, s *session, prompt stored.Node) (p passage, skipped string, err error) {
	if r.long.prompt.GetId() == prompt.Id && r.long.prompt.GetPrompt().GetContent() == prompt.GetPrompt().GetContent() {
		return r.long, r.longSkipped, nil
	}
	p = passage{prompt: prompt.Node, Date: dateOf(graph.Time(prompt.Node)), Speaker: stored.Speaker(prompt.Node)}
	if resent, err := r.isResent(st, s, prompt); err != nil || resent || r.otherRoles[prompt.Id] {
		return p, "", err
	}
	if isNested := r.prompts.IsNested(prompt.Node); isNested || r.prompts.Err != nil {
		return p, "", r.prompts.Err
	}
	p.writtenAfter = r.prompts.WrittenAfter(prompt.Id)
	text, err := ownWords(st, prompt)
	if err := cmp.Or(err, r.prompts.Err); err != nil {
		return p, "", err
	}
	if len(text) > maxMessageBytes {
		skipped = fmt.Sprintf("message %s has %d bytes, of which only the first %d are read", prompt.Id, len(text), maxMessageBytes)
		text = text[:cutAt(text, maxMessageBytes)]
	}
	for _, part := range []*string{&p.Speaker, &text} {
		if refusal, err := t.ScreenText(prompt.Node, "extraction", part); refusal != nil || err != nil {
			return p, "message " + prompt.Id + " is not read, because a plugin refuses it", err
		}
	}
	p.Text = text
	size := utf8.RuneCountInString(strings.TrimSpace(text))
	p.isShort = size > 0 && size <= maxShortChars
	if len(text) > maxBatchBytes {
		r.long, r.longSkipped = p, skipped
	}
	return p, skipped, nil
}

func dateOf(unixNanos int64) string { return time.Unix(0, unixNanos).UTC().Format(time.DateOnly) }

// readRoles finds the prompts with an application-defined role, such as "critic", and the entry before each message of
// a user. It reads the context entries, because a prompt node stores neither.
func (r *run) readRoles(st *txn.Snapshot, s *session) error {
	for n, err := range stored.Walk(st.Graph, graph.Walk{Session: s.Record.Position, Type: stored.EntryType, OldestFirst: true, From: r.entriesRead}) {
		if err != nil {
			return err
		}
		e := stored.Entry(n.Node)
		if role := message.Role(e.GetRole()); role.IsPrompt() && role != message.User {
			r.otherRoles[e.GetNodeId()] = true
		}
		if _, known := r.parentEntries[e.GetNodeId()]; !known && message.Role(e.GetRole()) == message.User {
			r.parentEntries[e.GetNodeId()] = e.GetParentId()
		}
		r.entriesRead = placeOf(n)
	}
	return nil
}

// isResent reports whether a prompt is the copy of one that was extracted in the closed session that this one continues.
// The copy has a later date, so its facts could supersede their own corrections.
func (r *run) isResent(st *txn.Snapshot, s *session, prompt stored.Node) (bool, error) {
	if !prompt.GetRecording().GetInferred() {
		return false, nil
	}
	if r.resent == nil {
		previous, err := stored.Decode(st.Graph.NodeByID(s.metadata[recorded.PreviousSessionMetadata]))
		var p progress
		if previous.GetSession() != nil {
			p, err = readProgress(st.Graph, previous.Record.Position)
		}
		r.resent = map[string]bool{}
		for id := range p.covered {
			n, readErr := stored.Decode(st.Graph.NodeByID(id))
			err = cmp.Or(err, readErr)
			r.resent[string(stored.PlainKey(n.GetPrompt().GetContent()))] = true
		}
		if err != nil {
			return false, err
		}
	}
	return r.resent[string(stored.PlainKey(prompt.GetPrompt().GetContent()))], nil
}
