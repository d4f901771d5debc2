package search

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	harness "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

//test:norace
func TestNoTermOfAnErasedTextIsInAnyFile(t *testing.T) {
	ctx, a := t.Context(), new(analyzer)
	node := harness.New(harness.Options{
		Binary: must(harness.Binary(ctx, t.TempDir())), DataDir: t.TempDir(), Args: []string{"--disk-reserve", "64MiB"},
	})
	defer func() { must(0, node.Kill()) }()
	must(0, node.Start(ctx))
	conn := must(node.Dial())
	defer func() { must(0, conn.Close()) }()
	graph, search := graphgrpc.NewMemoryGraphServiceClient(conn), graphgrpc.NewSearchServiceClient(conn)
	hits := func(q string) int {
		return len(must(search.Search(ctx, &pb.SearchRequest{Q: q, MatchesOnly: true})).Hits)
	}
	const title = "Rechnungen für W2378156 und kunden/quokka" // has a stem, a fragment and a step of a path
	var last *pb.PromptNode
	for _, user := range []string{"other", "erasedperson"} {
		metadata := map[string]string{"user": user}
		if user != "other" {
			metadata["title"] = title
		}
		session := must(graph.CreateSession(ctx, &pb.CreateSessionRequest{Metadata: metadata}))
		for range 4 { // each search makes a segment, and they merge
			last = must(graph.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: session.Id, Content: "shared " + user + "word"}))
			hits("shared")
		}
	}
	cluster := graphgrpc.NewClusterServiceClient(conn)
	must(cluster.Compact(ctx, &pb.ClusterCompactRequest{}))
	// Only the search index changes now, so the speaker's term is in the last key of the next table, which the MANIFEST records.
	last.Metadata.Custom = map[string]string{"name": "Quokkaspeaker"}
	must(graph.UpdateNode(ctx, &pb.UpdateNodeRequest{Node: &pb.Node{Id: last.Id, NodeData: &pb.Node_Prompt{Prompt: last}}}))
	hits("shared")
	must(cluster.Compact(ctx, &pb.ClusterCompactRequest{}))
	canaries := []string{"erasedperson"}
	for _, t := range []term{a.name("erasedpersonword"), label("metadata", "user", "erasedperson"), a.name("Quokkaspeaker")} {
		canaries = append(canaries, string(binary.BigEndian.AppendUint64(nil, uint64(t))[:termBytes]))
	}
	a.allTerms(title, func(t token) {
		canaries = append(canaries, string(binary.BigEndian.AppendUint64(nil, uint64(t.term))[:termBytes]))
	})
	found := must(remains.Find(ctx, node.DataDir(), canaries))
	if len(found) != len(canaries) {
		t.Fatalf("before the erasure the files have %q, want every canary", found)
	}
	if !slices.ContainsFunc(found[canaries[3]], func(file string) bool { return strings.Contains(file, "MANIFEST") }) {
		t.Fatalf("the speaker is in %q, want it in a MANIFEST too", found[canaries[3]])
	}

	erasures := graphgrpc.NewErasureServiceClient(conn)
	e := must(erasures.Erase(ctx, &pb.EraseRequest{MetadataKey: "user", MetadataValue: "erasedperson"}))
	for poll, deadline := time.Tick(20*time.Millisecond), time.Now().Add(3*time.Minute); e.FinishedAt == nil; {
		if now := <-poll; now.After(deadline) {
			t.Fatalf("the erasure does not end: %v", e)
		}
		e = must(erasures.Show(ctx, &pb.ShowErasureRequest{ErasureId: e.ErasureId}))
	}
	if found := must(remains.Find(ctx, node.DataDir(), canaries)); len(found) > 0 {
		t.Errorf("after the erasure the files have %q", found)
	}
	if erased, shared := hits("erasedpersonword"), hits("shared"); erased != 0 || shared != 4 {
		t.Errorf("%d hits for the erased word and %d for the shared one, want 0 and 4", erased, shared)
	}
}
