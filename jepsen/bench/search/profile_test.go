package search

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const profileUser = "ada"

// An oasstMessage is a node of a conversation tree of OpenAssistant (Köpf et al., 2023).
type oasstMessage struct {
	Text    string
	Replies []oasstMessage
}

// readHistory returns the first branch of each tree, as calls of one user. None was written with the facts in mind.
func readHistory(b *testing.B) (calls []*pb.RecordCallRequest) {
	trees := json.NewDecoder(bytes.NewReader(must(os.ReadFile(samples.Published(b, "oasst", "en_100_tree.jsonl")))(b)))
	for session := 0; trees.More(); session++ {
		var tree struct{ Prompt oasstMessage }
		must(0, trees.Decode(&tree))(b)
		for next := []oasstMessage{tree.Prompt}; len(next) > 0 && len(next[0].Replies) > 0; next = next[0].Replies[0].Replies {
			calls = append(calls, &pb.RecordCallRequest{
				SessionKey: strconv.Itoa(session), SessionMetadata: map[string]string{"user_id": profileUser},
				Input: structpb.NewStringValue(next[0].Text), Output: structpb.NewStringValue(next[0].Replies[0].Text),
			})
		}
	}
	return calls
}

// A factQuestion needs one fact of the profile in a namespace.
type factQuestion struct{ namespace, fact, text string }

// profilesOf spreads the facts over profiles of one size, and asks for each fact once. A profile mixes the topics.
func profilesOf(rows [][]string, cues cueTable, size int) (puts []*pb.PutMemoryRequest, questions []factQuestion) {
	const facts = topics * perTopic
	for first := 0; first < facts; first += size {
		namespace := fmt.Sprint(size, "-", first)
		for i := first; i < first+size; i++ {
			row := rows[i%topics*perTopic+i%facts/topics]
			puts = append(puts, &pb.PutMemoryRequest{Namespace: []string{namespace}, User: profileUser, Text: row[1], Metadata: cues[row[1]]})
			if i < facts {
				questions = append(questions, factQuestion{namespace, row[1], row[2]})
			}
		}
	}
	return puts, questions
}

// BenchmarkRecallProfile reports what a model is sent for a question, if the user has 10 or 100 facts and a long history.
func BenchmarkRecallProfile(b *testing.B) {
	b.Run("words", func(b *testing.B) { measureProfiles(b, nil) })
	b.Run("words+cues", func(b *testing.B) { measureProfiles(b, readCues(b)) })
	b.Run("local", func(b *testing.B) { measureProfiles(b, nil, localModelArgs()...) })
	b.Run("local+cues", func(b *testing.B) { measureProfiles(b, readCues(b), localModelArgs()...) })
	b.Run("vectors", func(b *testing.B) {
		measureProfiles(b, nil, "--embedding-url", startEndpoint(b), "--embedding-model", *embeddingModel)
	})
}

func measureProfiles(b *testing.B, cues cueTable, embeddingArgs ...string) {
	history := readHistory(b)
	s := start(b, b.TempDir(), embeddingArgs...)
	for _, call := range history {
		must(graphgrpc.NewCallServiceClient(s.conn).RecordCall(b.Context(), call))(b)
	}
	b.Logf("the history has %d turns", 2*len(history))
	memories := graphgrpc.NewMemoryServiceClient(s.conn)
	texts := 2 * len(history)
	if slices.Contains(embeddingArgs, localModelFlag) {
		texts = len(history) // the local model embeds no answers
	}
	for _, size := range []int{10, 100} {
		puts, questions := profilesOf(readFactRows(b), cues, size)
		texts += len(must(memories.Batch(b.Context(), &pb.BatchMemoriesRequest{Puts: puts}))(b).Memories)
		if len(embeddingArgs) > 0 {
			s.awaitVectors(b, texts)
		}
		for _, profile := range []bool{false, true} {
			b.Run(fmt.Sprintf("facts=%d/profile=%t", size, profile), func(b *testing.B) { measureBlocks(b, memories, questions, profile) })
		}
	}
}

// measureBlocks counts every character of a block as unrelated, except those of the fact that the question needs.
func measureBlocks(b *testing.B, memories graphgrpc.MemoryServiceClient, questions []factQuestion, profile bool) {
	var found, withTurns, unrelatedChars, turnChars int
	for _, q := range questions {
		req := &pb.RecallRequest{Q: q.text, Namespace: []string{q.namespace}, User: profileUser, Profile: profile}
		reply := must(memories.Recall(b.Context(), req))(b)
		unrelatedChars += utf8.RuneCountInString(reply.Text)
		turns := 0
		for _, item := range reply.Items {
			if item.Kind != "memory" {
				turns++
				turnChars += utf8.RuneCountInString(item.Text)
			} else if item.Text == q.fact {
				found++
				unrelatedChars -= utf8.RuneCountInString(item.Text)
			}
		}
		withTurns += min(turns, 1)
	}
	count := float64(len(questions))
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*float64(found)/count, "found-%")
	b.ReportMetric(100*float64(withTurns)/count, "with-turns-%")
	b.ReportMetric(float64(unrelatedChars)/count, "unrelated-chars")
	b.ReportMetric(float64(turnChars)/count, "turn-chars")
}
