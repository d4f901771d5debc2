package search

import (
	"flag"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const localModelFlag = "--local-embeddings"

var localModelDir = flag.String("local-embeddings-dir", "", "directory with the files of the local model; by default the server's")

// localModelArgs returns the flags of a server with the local model, which it downloads if it lacks the files.
func localModelArgs() []string {
	if *localModelDir == "" {
		return []string{localModelFlag}
	}
	return []string{localModelFlag, "--local-embeddings-dir", *localModelDir}
}

// A cueTable has the metadata of each fact, by its text. It is nil for facts without cues.
type cueTable map[string]map[string]string

func readCues(b *testing.B) cueTable {
	cues := cueTable{}
	for _, row := range readRows(b, "testdata/cues.tsv") {
		cues[row[0]] = map[string]string{"basic": row[1], "cues": row[2]}
	}
	return cues
}

// BenchmarkRecallFollowUp reports how often the needed fact is in a profile that holds about a twentieth of the user's
// facts, as one of the default size does with 1,000 facts.
func BenchmarkRecallFollowUp(b *testing.B) {
	b.Run("words", func(b *testing.B) { measureFollowUps(b, nil) })
	b.Run("words+cues", func(b *testing.B) { measureFollowUps(b, readCues(b)) })
	b.Run("local", func(b *testing.B) { measureFollowUps(b, nil, localModelArgs()...) })
	b.Run("local+cues", func(b *testing.B) { measureFollowUps(b, readCues(b), localModelArgs()...) })
}

func measureFollowUps(b *testing.B, cues cueTable, embeddingArgs ...string) {
	const limit = 6
	followUps := []string{"Any other ideas?", "Can you give me a few more?", "Thanks. What else would you suggest?", "Why that one?"}
	s := start(b, b.TempDir(), embeddingArgs...)
	memories := graphgrpc.NewMemoryServiceClient(s.conn)
	puts, questions := profilesOf(readFactRows(b), cues, topics*perTopic)
	must(memories.Batch(b.Context(), &pb.BatchMemoriesRequest{Puts: puts}))(b)
	if len(embeddingArgs) > 0 {
		s.awaitVectors(b, len(puts))
	}
	var first, keptAlone, kept, afterChange float64
	for i, q := range questions {
		found := func(text string, earlier ...string) float64 {
			req := &pb.RecallRequest{Q: text, EarlierMessages: earlier, User: profileUser, Profile: true, Limit: limit}
			items := must(memories.Recall(b.Context(), req))(b).Items
			if slices.ContainsFunc(items, func(item *pb.RecalledItem) bool { return item.Text == q.fact }) {
				return 1
			}
			return 0
		}
		atFirst := found(q.text)
		followUp := followUps[i/topics%len(followUps)]
		first += atFirst
		keptAlone += atFirst * found(followUp)
		kept += atFirst * found(followUp, q.text)
		afterChange += found(q.text, questions[(i+1)%len(questions)].text, questions[(i+2)%len(questions)].text) // two other topics
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*first/float64(len(questions)), "found-%")
	b.ReportMetric(100*keptAlone/first, "kept-without-earlier-%")
	b.ReportMetric(100*kept/first, "kept-%")
	b.ReportMetric(100*afterChange/float64(len(questions)), "found-after-other-subjects-%")
}
