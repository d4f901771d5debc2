package promptcache

// This file compares any two contexts, as lines of text.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/textdiff"
)

const (
	maxTranscriptBytes = 16 << 20
	maxDiffBytes       = 2 << 20
	// A longer line is continued on the next, so that one long line does not fill the reply.
	maxLineBytes = 2000
	// bytesPerLine is the memory that a line takes in a comparison, besides its text.
	bytesPerLine = 100
	// unchangedLines are shown on each side of a change.
	unchangedLines = 2
)

// DiffContexts compares what two calls saw.
func (s *Service) DiffContexts(ctx context.Context, req *pb.DiffContextsRequest) (*pb.ContextDiff, error) {
	if err := cmp.Or(checkID("response_id", req.ResponseId), checkID("other_response_id", req.OtherResponseId)); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	var first, other transcript
	if err := cmp.Or(first.read(ctx, st.Graph, req.ResponseId), other.read(ctx, st.Graph, req.OtherResponseId)); err != nil {
		return nil, err
	}
	if err := txn.CallOf(ctx).ReserveReply(first.text.Len() + other.text.Len() + (first.lines+other.lines)*bytesPerLine); err != nil {
		return nil, err
	}
	reply, size := &pb.ContextDiff{ResponseId: first.id, OtherResponseId: other.id}, 0
	if !first.complete || !other.complete {
		reply.Warnings = append(reply.Warnings, "the whole input of a call was not recorded")
	}
	if first.masked || other.masked {
		reply.Warnings = append(reply.Warnings, "some text is masked, edited or deleted; what was sent there may differ")
	}
	for _, line := range textdiff.Lines(first.text.String(), other.text.String(), unchangedLines) {
		size += len(line.Text) + bytesPerLine
		if size > maxDiffBytes {
			reply.Warnings = append(reply.Warnings, "the difference is cut at 2 MiB")
			break
		}
		reply.Lines = append(reply.Lines, &pb.ContextDiff_Line{Op: string(line.Op), Text: line.Text})
	}
	return reply, nil
}

// A transcript is a context as text. Headings are not numbered, because one dropped message would change all later
// numbers.
type transcript struct {
	id               string
	text             strings.Builder
	lines            int
	complete, masked bool
}

func (t *transcript) read(ctx context.Context, v graph.View, id string) error {
	seen, err := recorded.ReadContext(v, id)
	if err != nil {
		return err
	}
	tools, parameters, err := seen.Settings()
	if err != nil {
		return err
	}
	t.id, t.complete = seen.Response.Id, seen.Complete
	t.heading("model")
	t.body(stored.Model(seen.Response))
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		t.body(name + ": " + message.JSONText(parameters[name]))
	}
	for _, tool := range tools {
		t.heading("tool definition")
		t.body(message.JSONText(tool))
	}
	for i := 0; i < seen.Len() && !t.isFull(); {
		it, next, err := seen.Joined(i)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		t.add(it)
		i = next
	}
	if t.isFull() {
		return &graph.Error{Kind: graph.Exhausted, Reason: graph.ReasonReplyTooLarge,
			Message: "the context of " + id + " has more than 16 MiB of text, which is too large to compare"}
	}
	return nil
}

func (t *transcript) isFull() bool { return t.text.Len() > maxTranscriptBytes }

func (t *transcript) add(it recorded.Item) {
	if it.Changed || it.Deleted || it.Refused {
		t.masked = true
	}
	mark := ""
	switch {
	case it.Deleted:
		mark = "(deleted)"
	case it.Refused:
		mark = "(refused)"
	case it.IsError:
		mark = "(error)"
	}
	t.heading(string(it.Role), it.Name, it.ToolCallID, mark)
	for _, p := range it.Parts {
		switch {
		case p.Kind == message.Text:
			t.body(p.Text)
		case p.Data != "":
			t.body(fmt.Sprintf("%s: %s, digest %.4x", p.Kind, p.MediaType, sha256.Sum256([]byte(p.Data))))
		default:
			t.body(string(p.Kind) + ": " + cmp.Or(p.Text, p.URL, p.FileID))
		}
	}
	for _, c := range it.ToolCalls {
		t.body(strings.TrimSpace("calls " + c.Name + "(" + c.Arguments + ") " + c.ID))
	}
}

func (t *transcript) heading(words ...string) {
	t.line("[" + strings.Join(strings.Fields(strings.Join(words, " ")), " ") + "]")
}

// body adds indented text, so that the text cannot be mistaken for a heading.
func (t *transcript) body(text string) {
	for line := range strings.SplitSeq(text, "\n") {
		for len(line) > maxLineBytes {
			end := runeStart(line, maxLineBytes)
			t.line("  " + line[:end] + "…")
			line = line[end:]
		}
		t.line("  " + line)
	}
}

func (t *transcript) line(text string) {
	if t.isFull() {
		return
	}
	if t.lines > 0 {
		t.text.WriteByte('\n')
	}
	t.text.WriteString(text)
	t.lines++
}
