package transcript

// This file formats records. Every stored text is escaped, so that a renderer shows it as it was written.

import (
	"cmp"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func timeText(t *timestamppb.Timestamp) string { return t.AsTime().Format("2006-01-02 15:04") }

func (w *Writer) writeHeading(s *pb.Session) {
	w.Conversations++
	w.printf("\n## Conversation of %s\n\nSession %s\n", timeText(s.CreatedAt), inline(s.Id))
}

// writeTurn reports whether it wrote the turn. A response without a text or a file, such as a tool call, is left out.
func (w *Writer) writeTurn(n *pb.Node, isApplicationCall bool) bool {
	asker, answerer := "User", "Assistant"
	if isApplicationCall {
		asker, answerer = "Request of the application", "Result for the application"
	}
	text := w.content(n)
	files := w.files(n, text)
	isEmpty := strings.TrimSpace(text) == "" && len(files) == 0
	switch {
	case n.GetPrompt() != nil:
		w.printf("\n**%s**, %s\n", asker, timeText(n.GetPrompt().Timestamp))
	case isEmpty:
		return false
	default:
		w.printf("\n**%s**, %s\n", answerer, timeText(n.GetResponse().Timestamp))
	}
	if isEmpty {
		w.printf("\nThis message has no stored text.\n")
	} else {
		w.writeQuote(text)
	}
	for _, f := range files {
		w.writeFile(f)
	}
	return true
}

func (w *Writer) writeMemory(m *pb.Memory) {
	var item struct{ Role string } // of a history that an agent keeps as memories
	if json.Unmarshal([]byte(m.GetJson()), &item) == nil && (item.Role == "system" || item.Role == "developer") {
		return
	}
	w.Memories++
	state := ""
	if m.GetSupersededBy() != "" {
		state = ", since replaced"
	}
	w.printf("\n**Memory** in %s, %s%s\n", inline(strings.Join(m.GetNamespace(), "/")), timeText(cmp.Or(m.GetSaidAt(), m.GetUpdatedAt())), state)
	w.writeQuote(m.GetText() + m.GetJson())
}

func (w *Writer) writeScores(entries []entry) {
	for _, e := range entries {
		s := w.load(e).GetRecording().GetScore()
		if s == nil { // the spool has failed
			return
		}
		w.Scores++
		w.printf("\n**Score** %s", inline(s.Name))
		if value := scoreValue(s); value != "" {
			w.printf(": %s", inline(value))
		}
		if s.Source != "" {
			w.printf(", from %s", inline(s.Source))
		}
		w.printf(", %s\n", timeText(cmp.Or(s.Timestamp, s.CreatedAt)))
		w.writeQuote(s.Text)
		w.writeQuote(s.Comment)
	}
}

func scoreValue(s *pb.StoredScore) string {
	if s.Number == nil {
		return s.Label
	}
	value := strconv.FormatFloat(*s.Number, 'f', -1, 64)
	if s.DataType == "boolean" {
		value = "yes"
		if *s.Number == 0 {
			value = "no"
		}
	}
	if s.Label != "" {
		value += " (" + s.Label + ")"
	}
	return value
}

// blockStart matches the start of a line up to the character that would make it a heading, a list or a rule.
var blockStart = regexp.MustCompile(`^(?:[-+=]|\d+[.)])`)

// writeQuote writes a text, unless it is empty, as a block quote that keeps its lines and their indentation.
func (w *Writer) writeQuote(text string) {
	text = strings.Trim(text, "\r\n")
	if text == "" {
		return
	}
	w.printf("\n")
	for line := range strings.Lines(text) {
		lineBreak := ""
		if strings.HasSuffix(line, "\n") {
			lineBreak = "  "
		}
		line = strings.TrimRight(strings.ReplaceAll(line, "\t", "    "), " \r\n")
		words := strings.TrimLeft(line, " ")
		if words == "" {
			w.printf(">\n")
			continue
		}
		indentation := strings.Repeat("\u00a0", len(line)-len(words)) // ordinary spaces would begin a code block
		words = inline(words)
		if last := len(blockStart.FindString(words)) - 1; last >= 0 {
			words = words[:last] + `\` + words[last:]
		}
		w.printf("> %s%s%s\n", indentation, words, lineBreak)
	}
}

// inline escapes a text for one line of Markdown. It shows control characters, but keeps those that Persian, Arabic and
// Hebrew need within a text.
func inline(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case strings.ContainsRune("\\`*_[]<>&~|$#", r):
			b.WriteByte('\\')
			b.WriteRune(r)
		case render.IsUnsafe(r) && !strings.ContainsRune("\u200c\u200e\u200f", r):
			b.WriteString(render.Sanitize(string(r)))
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}
