package search

import (
	"io"
	"net/http"
	"net/url"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	longSessionTurns = 20_000
	recordedTurns    = 50
	pageRequests     = 20
)

// addLongSession returns a session of 20,000 prompts with their responses, and a prompt in its middle.
func (s *server) addLongSession(b *testing.B) (sessionID, middle string) {
	graph := graphgrpc.NewMemoryGraphServiceClient(s.conn)
	sessionID = must(graph.CreateSession(b.Context(), &pb.CreateSessionRequest{}))(b).GetId()
	batch := &pb.BatchCreateNodesRequest{}
	for turn := range longSessionTurns {
		id := "turn-" + strconv.Itoa(turn)
		batch.Nodes = append(batch.Nodes,
			&pb.Node{Id: id, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: sessionID, Content: "Question " + id}}},
			&pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: id, Content: "**Answer** " + id, TokenUsage: &pb.TokenUsage{PromptTokens: 9}}}})
		if len(batch.Nodes) == 1000 {
			must(graph.BatchCreateNodes(b.Context(), batch))(b)
			batch.Nodes = nil
		}
	}
	return sessionID, "turn-" + strconv.Itoa(longSessionTurns/2)
}

// addRecordedSession records a conversation of 1-kB messages, and returns its last call.
func (s *server) addRecordedSession(b *testing.B) (last *pb.RecordCallResponse) {
	var history []any
	for turn := range recordedTurns {
		texts := sessionTexts(turn)
		history = append(history, map[string]any{"role": "user", "content": texts[0].Content})
		last = must(graphgrpc.NewCallServiceClient(s.conn).RecordCall(b.Context(), &pb.RecordCallRequest{
			SessionKey: "recorded", Model: "m", Agent: "a", Input: must(structpb.NewValue(history))(b), Output: structpb.NewStringValue(texts[1].Content),
		}))(b)
		history = append(history, map[string]any{"role": "assistant", "content": texts[1].Content})
	}
	return last
}

// benchmarkConsole reports how long each page of the console takes.
func (s *server) benchmarkConsole(b *testing.B) {
	long, middle := s.addLongSession(b)
	call := s.addRecordedSession(b)
	s.awaitIndex(b)
	for _, page := range [][2]string{
		{"sessions", "sessions"}, {"sessions-filtered", "sessions?model=m"}, {"session", "sessions/" + call.SessionId},
		{"long-session", "sessions/" + long}, {"long-session-middle", "sessions/" + long + "?at=" + middle},
		{"graph", "sessions/" + call.SessionId + "/graph"}, {"long-graph", "sessions/" + long + "/graph"},
		{"long-graph-middle", "sessions/" + long + "/graph?at=" + middle},
		{"context", "context/" + call.ResponseId}, {"why", "why/" + call.ResponseId}, {"node", "nodes/" + call.ResponseId},
		{"search", "search?q="}, {"memories", "memories"}, {"usage", "usage?days=all"}, {"cluster", "cluster"}, {"audit", "audit"},
	} {
		b.Run(page[0], func(b *testing.B) {
			var seconds []float64
			for _, q := range queryTexts()[:pageRequests] {
				if page[0] != "search" {
					q = ""
				}
				seconds = append(seconds, s.timePage(b, page[1]+url.QueryEscape(q)))
			}
			reportPercentiles(b, "page", seconds)
		})
	}
}

// timePage returns the seconds that a page takes.
func (s *server) timePage(b *testing.B, page string) float64 {
	began := time.Now()
	reply := must(http.Get("http://" + s.Address() + "/ui/" + page))(b)
	defer reply.Body.Close()
	if body := must(io.ReadAll(reply.Body))(b); reply.StatusCode != http.StatusOK {
		b.Fatalf("%s: %s\n%s", page, reply.Status, body)
	}
	return time.Since(began).Seconds()
}
