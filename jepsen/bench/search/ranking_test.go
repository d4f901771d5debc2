package search

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// A conversation has questions about it, each with the ids of the turns that answer it.
type conversation struct {
	Turns     []turn
	Questions []question
}

type turn struct {
	ID, Text, Speaker string
	// A session is the consecutive turns with the same Session, the time at which it began.
	Session   time.Time
	Assistant bool
}

type question struct {
	Text     string
	Evidence []string
}

// load stores the turns a second apart, and returns their ids by those of the nodes.
func (c conversation) load(b *testing.B, s *server) map[string]string {
	graph, turnOf := graphgrpc.NewMemoryGraphServiceClient(s.conn), map[string]string{}
	var session, prompt string
	var at time.Time
	for i, t := range c.Turns {
		if i == 0 || !t.Session.Equal(c.Turns[i-1].Session) {
			req := &pb.CreateSessionRequest{Metadata: map[string]string{"user_id": profileUser}}
			session, at = must(graph.CreateSession(b.Context(), req))(b).GetId(), t.Session
		}
		at = at.Add(time.Second)
		p := &pb.PromptNode{SessionId: session, Content: t.Text, Timestamp: timestamppb.New(at)}
		n := &pb.Node{NodeData: &pb.Node_Prompt{Prompt: p}}
		if t.Assistant {
			r := &pb.ResponseNode{PromptId: prompt, Content: t.Text, Timestamp: p.Timestamp, TokenUsage: &pb.TokenUsage{}}
			n.NodeData = &pb.Node_Response{Response: r}
		} else if t.Speaker != "" {
			p.Metadata = &pb.PromptMetadata{Custom: map[string]string{"name": t.Speaker}}
		}
		id := must(graph.CreateNode(b.Context(), &pb.CreateNodeRequest{Node: n}))(b).GetId()
		turnOf[id] = t.ID
		if !t.Assistant {
			prompt = id
		}
	}
	return turnOf
}

// A quality sums up rankings: how many have an evidence turn among the first ten hits and the first three,
// and the reciprocals of its rank.
type quality struct{ questions, found, early, reciprocals float64 }

func (q *quality) add(ranking, evidence []string) {
	q.questions++
	if i := slices.IndexFunc(ranking, func(id string) bool { return slices.Contains(evidence, id) }); i >= 0 {
		q.found, q.reciprocals = q.found+1, q.reciprocals+1/float64(i+1)
		if i < 3 {
			q.early++
		}
	}
}

func (q *quality) report(b *testing.B, prefix string) {
	b.ReportMetric(100*q.found/q.questions, prefix+"any@10")
	b.ReportMetric(100*q.early/q.questions, prefix+"any@3")
	b.ReportMetric(100*q.reciprocals/q.questions, prefix+"MRR@10")
}

func BenchmarkLoCoMo(b *testing.B) {
	benchmarkRanking(b, readLoCoMo(b), func(*server, conversation) {})
}

func BenchmarkBEAM(b *testing.B) { benchmarkRanking(b, readBEAM(b), func(*server, conversation) {}) }

// BenchmarkLocalModel is the two benchmarks above with the local model.
func BenchmarkLocalModel(b *testing.B) {
	for name, read := range map[string]func(*testing.B) []conversation{"LoCoMo": readLoCoMo, "BEAM": readBEAM} {
		b.Run(name, func(b *testing.B) {
			benchmarkRanking(b, read(b), func(s *server, c conversation) { s.awaitVectors(b, c.prompts()) }, localModelArgs()...)
		})
	}
}

// prompts counts the turns that the local model embeds.
func (c conversation) prompts() (count int) {
	for _, t := range c.Turns {
		if !t.Assistant && t.Text != "" {
			count++
		}
	}
	return count
}

// benchmarkRanking reports the quality of search beside that of SQLite FTS5, over all turns and over the user's alone.
// Each conversation has an empty store. It starts the servers with args, and calls loaded before it asks the questions of a conversation.
func benchmarkRanking(b *testing.B, conversations []conversation, loaded func(*server, conversation), args ...string) {
	var ours, fts5, fts5User quality
	for _, c := range conversations {
		s := start(b, b.TempDir(), args...)
		turnOf := c.load(b, s)
		loaded(s, c)
		ofUser := c
		ofUser.Turns = slices.DeleteFunc(slices.Clone(c.Turns), func(t turn) bool { return t.Assistant })
		for i, theirs := range ofUser.rankWithFTS5(b) {
			fts5User.add(theirs, c.Questions[i].Evidence)
		}
		for i, theirs := range c.rankWithFTS5(b) {
			q := c.Questions[i]
			var ranking []string
			for _, h := range must(s.search.Search(b.Context(), &pb.SearchRequest{Q: q.Text, Limit: 10}))(b).GetHits() {
				ranking = append(ranking, turnOf[h.GetNode().GetId()])
			}
			ours.add(ranking, q.Evidence)
			fts5.add(theirs, q.Evidence)
		}
		must(0, s.Kill())(b)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(ours.questions, "questions")
	ours.report(b, "")
	fts5.report(b, "fts5-")
	fts5User.report(b, "fts5-user-")
}

// rankWithFTS5 returns the ids of the best ten turns for each question.
func (c conversation) rankWithFTS5(b *testing.B) (rankings [][]string) {
	python := exec.CommandContext(b.Context(), "python3", filepath.Join("testdata", "fts5_ranking.py"))
	python.Stdin, python.Stderr = bytes.NewReader(must(json.Marshal(c))(b)), os.Stderr
	must(0, json.Unmarshal(must(python.Output())(b), &rankings))(b)
	return rankings
}
