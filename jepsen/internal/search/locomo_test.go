package search

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// sample is a conversation of LoCoMo (Maharana et al., 2024) with its questions.
type sample struct {
	Conversation map[string]json.RawMessage
	QA           []struct {
		Question string
		Evidence []string
	}
}

var turnID = regexp.MustCompile(`D:?0*(\d+):0*(\d+)`)

// load stores a prompt for each turn, and returns the turns' ids by those of the nodes.
func (c sample) load(b *testing.B, s *server) map[string]string {
	turnOf := map[string]string{}
	for n := 1; c.Conversation[fmt.Sprint("session_", n)] != nil; n++ {
		var when string
		var turns []struct {
			Speaker, Text string
			ID            string `json:"dia_id"`
			Caption       string `json:"blip_caption"`
		}
		must(0, json.Unmarshal(c.Conversation[fmt.Sprint("session_", n)], &turns))(b)
		must(0, json.Unmarshal(c.Conversation[fmt.Sprint("session_", n, "_date_time")], &when))(b)
		var prompts []*pb.PromptNode
		for _, t := range turns {
			prompts = append(prompts, &pb.PromptNode{
				Content: strings.TrimSpace(t.Text + " " + t.Caption), Metadata: &pb.PromptMetadata{Custom: map[string]string{"name": t.Speaker}},
			})
		}
		for i, id := range must(s.addSession(b.Context(), must(time.Parse("3:04 pm on 2 January, 2006", when))(b), prompts))(b) {
			turnOf[id] = turns[i].ID
		}
	}
	return turnOf
}

// BenchmarkLoCoMo reports the share of questions with an evidence turn among the first ten hits, with an empty store for
// each conversation.
func BenchmarkLoCoMo(b *testing.B) { benchmarkLoCoMo(b, func(*server, int) {}) }

// benchmarkLoCoMo starts the servers with args, and calls loaded before it asks the questions of a conversation.
func benchmarkLoCoMo(b *testing.B, loaded func(s *server, turns int), args ...string) {
	files, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("MEMORY_GRAPH_CASES"), "../../../../shared/cases"), "locomo", "*.json"))
	if len(files) == 0 {
		b.Skip("no locomo/*.json in MEMORY_GRAPH_CASES, by default ../shared/cases")
	}
	var samples []sample
	for _, file := range files {
		var more []sample
		must(0, json.Unmarshal(must(os.ReadFile(file))(b), &more))(b)
		samples = append(samples, more...)
	}
	var questions, found float64
	for _, c := range samples {
		s := start(b, b.TempDir(), args...)
		turnOf := c.load(b, s)
		loaded(s, len(turnOf))
		for _, qa := range c.QA {
			var evidence []string
			for _, m := range turnID.FindAllStringSubmatch(strings.Join(qa.Evidence, " "), -1) {
				evidence = append(evidence, "D"+m[1]+":"+m[2])
			}
			if len(qa.Evidence) == 0 {
				continue
			}
			questions++
			hits := must(s.search.Search(b.Context(), &pb.SearchRequest{Q: qa.Question, Limit: 10}))(b).GetHits()
			if slices.ContainsFunc(hits, func(h *pb.SearchHit) bool { return slices.Contains(evidence, turnOf[h.GetNode().GetId()]) }) {
				found++
			}
		}
		must(0, s.Kill())(b)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(questions, "questions")
	b.ReportMetric(100*found/questions, "any@10")
}
