// Package transcript turns the nodes of an export into Markdown for the person whose data they are: her memories,
// conversations and scores.
//
// It leaves out what the application added or asked for itself: system prompts, tools, spans, and the calls of judges.
// Only the end of a session shows which calls those are, so its texts wait in a spool, and memory holds an index of one
// session and one text.
package transcript

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The environments of experiments in our SDKs and in Langfuse's.
const (
	experimentEnvironment = "experiment"
	langfuseEnvironment   = "sdk-experiment"
)

// A Spool is temporary storage, such as a file.
type Spool interface {
	io.ReaderAt
	io.WriterAt
}

// Totals count what a transcript has.
type Totals struct {
	Conversations, Memories, Scores int
	// SessionsOmitted counts the sessions that have no message or score to show, and are not archived.
	SessionsOmitted int
}

// A Writer writes a transcript. It keeps its first error, which Add and Close return.
type Writer struct {
	Totals
	// FilesOf returns the files of a message. If it is nil, the transcript names none.
	FilesOf func(nodeID string) ([]File, error)

	out   *bufio.Writer
	spool Spool
	group group
	err   error
}

// A group is the index of one session, or of the records that precede all sessions.
type group struct {
	session                 *pb.Session
	isShared                bool
	size                    int64
	turns, memories, scores []entry
	chunks                  map[string]entry
	spans                   map[spanID]span
}

// An entry locates a node in the spool.
type entry struct {
	offset int64
	size   int
	id     string
	// parent is the prompt of a response, or the response of a score.
	parent string
	// span and isAside describe the call of a response.
	span    spanID
	isAside bool
	// isApplicationCall marks a call that the application made for itself, such as a transcription.
	isApplicationCall bool
}

type spanID struct{ trace, span string }

type span struct {
	parent  string
	isJudge bool
}

func newGroup(session *pb.Session) group {
	return group{session: session, chunks: map[string]entry{}, spans: map[spanID]span{}}
}

// New returns a writer, and begins its transcript with a title.
func New(out io.Writer, spool Spool, title string) *Writer {
	w := &Writer{out: bufio.NewWriter(out), spool: spool, group: newGroup(nil)}
	w.printf("# %s\n\nThese are the stored memories, conversations and scores. Times are in UTC.\n", inline(title))
	return w
}

// Add takes the next nodes, in the order of an export: each session is followed by its members. The sessions whose ids
// are in shared have none, and are only named.
func (w *Writer) Add(nodes []*pb.Node, shared []string) error {
	for _, n := range nodes {
		g := &w.group
		r := n.GetRecording()
		switch {
		case n.GetSession() != nil:
			w.writeGroup()
			w.group = newGroup(n.GetSession())
			w.group.isShared = slices.Contains(shared, n.Id)
		case n.GetPrompt() != nil:
			g.turns = append(g.turns, w.store(n))
		case n.GetResponse() != nil:
			g.turns = append(g.turns, w.storeResponse(n))
		case r.GetMemory() != nil:
			g.memories = append(g.memories, w.store(n))
		case r.GetScore() != nil:
			e := w.store(n)
			e.parent = r.GetScore().ResponseId
			g.scores = append(g.scores, e)
		case r.GetSpan() != nil:
			s := r.GetSpan()
			g.spans[spanID{s.TraceId, s.SpanId}] = span{s.ParentSpanId, s.Kind == "evaluator" || s.Kind == "guardrail"}
		case n.GetType() == pb.NodeType_NODE_TYPE_CHUNK:
			g.chunks[n.Id] = w.store(n)
		}
	}
	return w.err
}

// Close writes the rest of the transcript.
func (w *Writer) Close() error {
	w.writeGroup()
	return cmp.Or(w.err, w.out.Flush())
}

func (w *Writer) printf(format string, args ...any) {
	_, err := fmt.Fprintf(w.out, format, args...)
	w.err = cmp.Or(w.err, err)
}

func (w *Writer) store(n *pb.Node) entry {
	wire, err := proto.Marshal(n)
	if err == nil {
		_, err = w.spool.WriteAt(wire, w.group.size)
	}
	w.err = cmp.Or(w.err, err)
	e := entry{offset: w.group.size, size: len(wire), id: n.Id}
	w.group.size += int64(len(wire))
	return e
}

func (w *Writer) storeResponse(n *pb.Node) entry {
	call := n.GetRecording().GetCall()
	e := w.store(n)
	e.parent = n.GetResponse().PromptId
	e.span = spanID{call.GetTraceId(), call.GetSpanId()}
	environment := call.GetLabels().GetEnvironment()
	isExperiment := environment == experimentEnvironment || environment == langfuseEnvironment
	e.isAside = render.IsAside(call) || isExperiment
	e.isApplicationCall = n.GetResponse().GetMetadata().GetCustom()["memory_graph.role"] == "application"
	return e
}

func (w *Writer) load(e entry) *pb.Node {
	n := &pb.Node{}
	wire := make([]byte, e.size)
	_, err := w.spool.ReadAt(wire, e.offset)
	w.err = cmp.Or(w.err, err, proto.Unmarshal(wire, n))
	return n
}

// content returns the whole text of a prompt or a response. A long one is in chunks, and the node has its marked prefix.
func (w *Writer) content(n *pb.Node) string {
	prefix := n.GetPrompt().GetContent() + n.GetResponse().GetContent()
	var whole strings.Builder
	for _, a := range n.GetRecording().GetAttachments() {
		if a.Field != "content" {
			continue
		}
		for _, id := range a.ChunkIds {
			chunk, found := w.group.chunks[id]
			if !found || whole.Len() > graph.MaxContextBytes {
				return prefix
			}
			whole.WriteString(w.load(chunk).GetRecording().GetText())
		}
	}
	return cmp.Or(whole.String(), prefix)
}

// isWithinJudge reports whether a span is an evaluator or a guardrail, or lies below one.
func (g *group) isWithinJudge(id spanID) bool {
	for range len(g.spans) { // parents may form a cycle
		s, found := g.spans[id]
		if !found || s.isJudge {
			return found
		}
		id.span = s.parent
	}
	return false
}

// turnsOfCalls returns the ids of the responses that match, and of the prompts all of whose responses match.
func turnsOfCalls(turns []entry, matches func(entry) bool) map[string]bool {
	ids := map[string]bool{}
	for _, e := range turns {
		if matches(e) {
			ids[e.id] = true
			ids[e.parent] = true
		}
	}
	for _, e := range turns {
		if !ids[e.id] {
			delete(ids, e.parent)
		}
	}
	return ids
}

func (w *Writer) writeGroup() {
	g := &w.group
	if g.isShared {
		w.printf("\n## A shared conversation\n\nThe conversation %s is not included, because other people wrote in it too.\n", g.session.Id)
		return
	}
	if g.session != nil {
		w.writeSession()
		return
	}
	if len(g.memories) > 0 {
		w.printf("\n## Memories\n")
	}
	for _, e := range g.memories {
		w.writeMemory(w.load(e).GetRecording().GetMemory())
	}
	if len(g.scores) > 0 {
		w.printf("\n## Scores outside conversations\n")
	}
	w.writeScores(g.scores)
}

// writeSession writes the messages of a session. Each score follows its answer, or else the last message.
func (w *Writer) writeSession() {
	g := &w.group
	omitted := turnsOfCalls(g.turns, func(e entry) bool { return e.isAside || g.isWithinJudge(e.span) })
	turns := slices.DeleteFunc(g.turns, func(e entry) bool { return omitted[e.id] })
	if len(turns)+len(g.scores) == 0 {
		if g.session.Metadata[graph.ArchiveKey] == "" {
			w.SessionsOmitted++
			return
		}
		w.writeHeading(g.session)
		w.printf("\nThis conversation is archived, and its messages are not included.\n")
		return
	}
	w.writeHeading(g.session)
	scoresOf := map[string][]entry{}
	for _, e := range g.scores {
		scoresOf[e.parent] = append(scoresOf[e.parent], e)
	}
	ofApplication := turnsOfCalls(turns, func(e entry) bool { return e.isApplicationCall })
	for _, e := range turns {
		if w.writeTurn(w.load(e), ofApplication[e.id]) {
			w.writeScores(scoresOf[e.id])
			delete(scoresOf, e.id)
		}
	}
	others := slices.DeleteFunc(g.scores, func(e entry) bool { return scoresOf[e.parent] == nil })
	if len(others) > 0 {
		w.printf("\n### Scores of this conversation\n")
	}
	w.writeScores(others)
}
