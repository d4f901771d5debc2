package search

import (
	"bytes"
	"encoding/json"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A user has memories, and questions that need one of them or none.
type user struct {
	memories []string
	// related maps a question to the memories of which it needs one.
	related   map[string][]string
	unrelated []string
}

// The facts are sorted by topic, and followed by general questions.
const topics, perTopic = 16, 8

// readFactRows returns the topic, the memory and the question of each row.
func readFactRows(b *testing.B) [][]string { return readRows(b, "testdata/facts.tsv") }

func readRows(b *testing.B, path string) (rows [][]string) {
	for line := range strings.Lines(string(must(os.ReadFile(path))(b))) {
		if !strings.HasPrefix(line, "#") {
			rows = append(rows, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
		}
	}
	return rows
}

// readFacts returns users with ten facts each, on different topics. The questions of the other topics are unrelated.
func readFacts(b *testing.B) (users []user) {
	const perUser = 10
	rows := readFactRows(b)
	general := rows[topics*perTopic:]
	for n := range 2 * topics {
		u := user{related: map[string][]string{}}
		for i := range topics {
			topic := (n + i) % topics
			row := rows[topic*perTopic+(i+n/topics*(topic+3))%perTopic]
			if i < perUser {
				u.memories = append(u.memories, row[1])
				u.related[row[2]] = row[1:2]
			} else {
				u.unrelated = append(u.unrelated, row[2], general[(7*n+i)%len(general)][2])
			}
		}
		users = append(users, u)
	}
	return users
}

// readPersistBench reads 100 samples of each of two files. They have no labels for single memories, so any of a sample's own
// counts as found, and the queries of the other file as unrelated.
func readPersistBench(b *testing.B) (users []user) {
	const samples = 100
	dir := os.Getenv("MEMORY_GRAPH_PERSISTBENCH")
	if dir == "" {
		skip(b, "needs PERSISTBENCH=DIR")
	}
	var queries []string
	for _, name := range []string{"beneficial_samples.jsonl", "sycophancy.jsonl"} {
		lines := json.NewDecoder(bytes.NewReader(must(os.ReadFile(filepath.Join(dir, name)))(b)))
		for range samples {
			var sample struct {
				Query    string
				Memories []string
			}
			must(0, lines.Decode(&sample))(b)
			queries = append(queries, sample.Query)
			users = append(users, user{memories: sample.Memories, related: map[string][]string{sample.Query: sample.Memories}})
		}
	}
	for i := range users {
		other := queries[(1-i/samples)*samples:]
		users[i].unrelated = []string{other[i%samples], other[(i+samples/2)%samples]}
	}
	return users
}

// BenchmarkRecall reports the share of questions that get their memory, and of unrelated ones that get any.
func BenchmarkRecall(b *testing.B) {
	for name, read := range map[string]func(*testing.B) []user{"facts": readFacts, "PersistBench": readPersistBench} {
		b.Run(name+"/words", func(b *testing.B) { measureRecall(b, read(b), nil) })
		b.Run(name+"/local", func(b *testing.B) { measureRecall(b, read(b), nil, localModelArgs()...) })
		b.Run(name+"/vectors", func(b *testing.B) {
			users := read(b)
			url := startEndpoint(b)
			noise := measureRecall(b, users, nil, "--embedding-url", url, "--embedding-model", *embeddingModel)
			b.ReportMetric(foundByCosine(b, url, users, noise), "cosine-found-%")
		})
	}
	b.Run("facts/words+cues", func(b *testing.B) { measureRecall(b, readFacts(b), readCues(b)) })
	b.Run("facts/local+cues", func(b *testing.B) { measureRecall(b, readFacts(b), readCues(b), localModelArgs()...) })
}

// measureRecall returns the number of unrelated questions that were answered.
func measureRecall(b *testing.B, users []user, cues cueTable, embeddingArgs ...string) (noise int) {
	s := start(b, b.TempDir(), embeddingArgs...)
	memories := graphgrpc.NewMemoryServiceClient(s.conn)
	var texts, found, related, unrelated int
	for i, u := range users {
		batch := &pb.BatchMemoriesRequest{}
		for _, text := range slices.Compact(slices.Sorted(slices.Values(u.memories))) {
			batch.Puts = append(batch.Puts, &pb.PutMemoryRequest{Namespace: []string{strconv.Itoa(i)}, Text: text, Metadata: cues[text]})
		}
		texts += len(must(memories.Batch(b.Context(), batch))(b).Memories)
	}
	if len(embeddingArgs) > 0 {
		s.awaitVectors(b, texts)
	}
	for i, u := range users {
		recall := func(question string) []*pb.RecalledItem {
			return must(memories.Recall(b.Context(), &pb.RecallRequest{Namespace: []string{strconv.Itoa(i)}, Q: question}))(b).Items
		}
		for question, wanted := range u.related {
			related++
			if slices.ContainsFunc(recall(question), func(item *pb.RecalledItem) bool { return slices.Contains(wanted, item.Text) }) {
				found++
			}
		}
		for _, question := range u.unrelated {
			unrelated++
			noise += min(len(recall(question)), 1)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*float64(found)/float64(related), "found-%")
	b.ReportMetric(100*float64(noise)/float64(unrelated), "unrelated-%")
	return noise
}

// foundByCosine returns the percentage that the plain cosine finds, with the floor that answers so many unrelated questions.
func foundByCosine(b *testing.B, url string, users []user, noise int) float64 {
	best := func(question string, memories []string) (highest float64) {
		request := must(json.Marshal(map[string]any{"model": *embeddingModel, "input": append([]string{question}, memories...)}))(b)
		response := must(http.Post(url+"/embeddings", "application/json", bytes.NewReader(request)))(b)
		defer response.Body.Close()
		var reply struct {
			Data []struct{ Embedding []float64 }
		}
		must(0, json.NewDecoder(response.Body).Decode(&reply))(b)
		for _, m := range reply.Data[1:] {
			var qm, qq, mm float64
			for i, x := range reply.Data[0].Embedding {
				qm += x * m.Embedding[i]
				qq += x * x
				mm += m.Embedding[i] * m.Embedding[i]
			}
			highest = max(highest, qm/math.Sqrt(qq*mm))
		}
		return highest
	}
	var related, unrelated []float64
	for _, u := range users {
		for question, wanted := range u.related {
			related = append(related, best(question, wanted))
		}
		for _, question := range u.unrelated {
			unrelated = append(unrelated, best(question, u.memories))
		}
	}
	slices.Sort(related)
	slices.Sort(unrelated)
	missed, _ := slices.BinarySearch(related, unrelated[max(len(unrelated)-noise-1, 0)])
	return 100 - 100*float64(missed)/float64(len(related))
}
