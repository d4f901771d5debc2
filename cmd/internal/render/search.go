package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// SearchOptions say how search results are drawn.
type SearchOptions struct {
	Width int
	// Bold marks the matches with terminal escapes. Explain adds each signal's share of the score.
	Bold, Explain bool
}

// SearchResults draws a page of hits, or of sessions with their hits.
func SearchResults(r *pb.SearchResponse, o SearchOptions) string {
	var blocks []string
	for _, hit := range r.GetHits() {
		blocks = append(blocks, o.hit(hit, ""))
	}
	for _, s := range r.GetSessions() {
		heading := "session " + s.GetSession().GetId() + "  " + KeyValues(s.GetSession().GetMetadata())
		lines := []string{Truncate(Sanitize(strings.TrimSpace(heading)), o.Width)}
		for _, hit := range s.GetHits() {
			lines = append(lines, o.hit(hit, "  "))
		}
		blocks = append(blocks, strings.Join(lines, "\n"))
	}
	if len(blocks) == 0 && r.GetNextPageToken() == "" {
		return "no matches"
	}
	if token := r.GetNextPageToken(); token != "" {
		blocks = append(blocks, "more: --page-token "+Sanitize(token))
	}
	return strings.Join(blocks, "\n\n")
}

// hit indents the snippet, so that it cannot pass for a heading. A hit without an indent names its session.
func (o SearchOptions) hit(hit *pb.SearchHit, indent string) string {
	n := hit.GetNode()
	what := NodeTypeName(n.GetType())
	if name := cmp.Or(n.GetToolInvocation().GetToolName(), n.GetTemplate().GetName(), n.GetRecording().GetRole(),
		n.GetRecording().GetDocument().GetSource(), n.GetRecording().GetDocument().GetId(),
		MemoryPath(n.GetRecording().GetMemory().GetNamespace(), ""),
		n.GetPrompt().GetMetadata().GetCustom()["name"], n.GetResponse().GetMetadata().GetCustom()["name"]); name != "" {
		what += " (" + Truncate(oneLine(name), 40) + ")"
	}
	lines := []string{fmt.Sprintf("%s%.2f  %s  %s  %s", indent, hit.GetScore(), Sanitize(n.GetId()), Timestamp(nodeTime(n)), what)}
	const margin = "      "
	label := ""
	if signals := hit.GetSignals(); signals["words"] == 0 && signals["vector"] == 0 && signals["neighbors"] > 0 {
		lines[0] += ", next to a match"
	}
	if field := hit.GetField(); field != "" && field != "content" && field != "template_text" {
		label = Sanitize(field) + ":"
	}
	for _, line := range o.wrap(label, hit, max(o.Width-len(indent+margin), 20)) {
		lines = append(lines, indent+margin+line)
	}
	if indent == "" && n.GetSessionId() != "" && n.GetSession() == nil {
		lines = append(lines, margin+"in session "+Sanitize(n.GetSessionId()))
	}
	if o.Explain {
		var shares []string
		signals := hit.GetSignals()
		names := slices.Sorted(maps.Keys(signals))
		slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(signals[b], signals[a]) })
		for _, name := range names {
			shares = append(shares, fmt.Sprintf("%s %.2f", Sanitize(name), signals[name]))
		}
		lines = append(lines, indent+margin+"= "+strings.Join(shares, " + "))
	}
	return strings.Join(lines, "\n")
}

// wrap breaks a snippet into lines at its spaces, and inside words that are longer than a line.
func (o SearchOptions) wrap(label string, hit *pb.SearchHit, width int) (lines []string) {
	line, word := label, ""
	endWord := func() {
		if line != "" && DisplayWidth(line+" "+word) > width {
			lines = append(lines, line)
			line = ""
		}
		line = strings.TrimSpace(line + " " + word)
		word = ""
	}
	const bold, plain = "\x1b[1m", "\x1b[0m"
	for i, r := range []rune(hit.GetSnippet()) {
		if unicode.IsSpace(r) || DisplayWidth(word) >= width-1 {
			endWord()
		}
		matched := func(h *pb.TextRange) bool { return int(h.GetStart()) <= i && i < int(h.GetEnd()) }
		if text := Sanitize(string(r)); unicode.IsSpace(r) {
			continue
		} else if o.Bold && slices.ContainsFunc(hit.GetHighlights(), matched) {
			word = strings.Replace(word+bold+text+plain, plain+bold, "", 1)
		} else {
			word += text
		}
	}
	endWord()
	return append(lines, line)
}

// SearchStatus describes the state of a node's search index.
func SearchStatus(s *pb.SearchStatusResponse) string {
	switch s.GetState() {
	case "ready":
		return Fields("state", "ready", "indexed nodes", strconv.FormatInt(s.GetIndexedNodes(), 10), "size", Bytes(uint64(s.GetIndexBytes())))
	case "building":
		return Fields("state", "building", "progress", fmt.Sprintf("%.0f%%", 100*s.GetProgress()))
	default:
		return Fields("state", s.GetState())
	}
}
