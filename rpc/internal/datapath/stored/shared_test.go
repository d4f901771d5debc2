package stored

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"unicode/utf8"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func spanNode(id string, text SpanText, shared *pb.SharedText) *pb.Node {
	return &pb.Node{Id: id, Recording: &pb.Recording{Span: &pb.StoredSpan{Input: text.Input, Output: text.Output, Shared: shared}}}
}

func TestSharedTextsAreRestoredExactly(t *testing.T) {
	for seed := range uint64(5) {
		rnd, letters := rand.New(rand.NewPCG(seed, 40)), []rune("abéè語誤😀😁")
		edit := func(text string) string {
			added, old := make([]rune, rnd.IntN(100)), []rune(text)
			for i := range added {
				added[i] = letters[rnd.IntN(len(letters))]
			}
			at := rnd.IntN(len(old) + 1)
			return string(old[:at]) + string(added) + string(old[min(len(old), at+rnd.IntN(20)):])
		}
		nodes, texts, baseID := map[string]*pb.Node{}, map[string]SpanText{}, ""
		sent, kept := 0, 0
		for i := range MaxSharedDepth + 1 {
			id, input := strconv.Itoa(i), edit(texts[baseID].Output)
			texts[id] = SpanText{input, edit(input)}
			rest, shared := texts[id].Share(texts[baseID])
			if !utf8.ValidString(rest.Input) || !utf8.ValidString(rest.Output) {
				t.Fatalf("seed %d: the rest is not UTF-8: %q", seed, rest)
			}
			shared.BaseId, baseID = baseID, id
			nodes[id], sent, kept = spanNode(id, rest, shared), sent+texts[id].Len(), kept+rest.Len()
		}
		r := SpanReader{Read: func(id string) (*pb.Node, error) { return nodes[id], nil }}
		for id, n := range nodes {
			if got, whole, err := r.Text(n); got != texts[id] || !whole || err != nil {
				t.Fatalf("seed %d: span %s is %q, want %q (%v, %v)", seed, id, got, texts[id], whole, err)
			}
		}
		if kept > sent/10 {
			t.Errorf("seed %d: %d of %d bytes are kept", seed, kept, sent)
		}
	}
}

func TestCopiesThatDoNotFitGiveTheStoredRest(t *testing.T) {
	nodes := map[string]*pb.Node{"base": spanNode("base", SpanText{Input: "é"}, nil), "foreign": spanNode("foreign", SpanText{Input: "abc"}, nil)}
	nodes["foreign"].SessionId = "another"
	for name, shared := range map[string]*pb.SharedText{
		"a missing base":    {BaseId: "none"},
		"a cycle":           {BaseId: "span"},
		"another session":   {BaseId: "foreign", InputCopies: []uint32{0, 0, 3}},
		"beyond the source": {BaseId: "base", InputCopies: []uint32{0, 1, 2}},
		"beyond the rest":   {BaseId: "base", OutputCopies: []uint32{9, 0, 2}},
		"half a character":  {BaseId: "base", InputCopies: []uint32{0, 0, 1}},
		"two numbers":       {BaseId: "base", InputCopies: []uint32{0, 0}},
	} {
		nodes["span"] = spanNode("span", SpanText{"in", "out"}, shared)
		r := SpanReader{Read: func(id string) (*pb.Node, error) { return nodes[id], nil }}
		if got, whole, err := r.Text(nodes["span"]); got != (SpanText{"in", "out"}) || whole || err != nil {
			t.Errorf("%s: got %q, %v, %v", name, got, whole, err)
		}
	}
}
