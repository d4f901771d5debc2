package memory_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

func (r *rig) rememberWithCues(text, cues string) *pb.Memory {
	r.t.Helper()
	return r.putMemory(&pb.PutMemoryRequest{User: "ada", Text: text, Metadata: map[string]string{"cues": cues}})
}

// addSmallTalk stores more facts than a profile holds.
func (r *rig) addSmallTalk(metadata map[string]string) {
	r.putAll(150, func(i int) *pb.PutMemoryRequest {
		return &pb.PutMemoryRequest{User: "ada", Text: fmt.Sprint("Once visited the village number ", i), Metadata: metadata}
	})
}

// fixedMargins is a query vector without a model. It gives a margin to each memory by its text, and -0.3 to the others.
type fixedMargins map[string]float64

func (fixedMargins) Scores(*store.View, search.Positions, func(graph.Position) (bool, error)) (search.Scores, []string, error) {
	return search.Scores{}, nil, nil
}

func (f fixedMargins) Margins(view *store.View, nodes search.Positions) (map[graph.Position]float64, []string, error) {
	margins := map[graph.Position]float64{}
	for at, err := range nodes {
		if err != nil {
			return nil, nil, err
		}
		n, err := stored.Decode(view.NodeAt(at))
		if err != nil {
			return nil, nil, err
		}
		margin, listed := f[stored.Memory(n.Node).GetText()]
		if !listed {
			margin = -0.3
		}
		margins[at] = margin
	}
	return margins, nil, nil
}

func (r *rig) useMargins(margins fixedMargins) {
	r.service.Search.Embed = func(context.Context, string, bool) (search.QueryVector, error) { return margins, nil }
}

func TestTheWordsOfCuesAreMatchedWithoutVectors(t *testing.T) {
	r := start(t)
	r.rememberWithCues("Has a cat", "pets, houseplants, furniture, travel"+strings.Repeat(" ", 200)+"submarine")
	r.putMemory(&pb.PutMemoryRequest{User: "ada", Text: "Is vegan", Metadata: map[string]string{"basic": "true"}})
	r.addSmallTalk(nil)
	reply := r.recall(profileOf("ada", "Which houseplant would survive in a dark hallway?"))
	if reply.Items[0].Text != "Has a cat" || reply.Items[1].Text != "Is vegan" || strings.Contains(reply.String(), "furniture") {
		t.Errorf("got %v", reply)
	}
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "submarine", MinRelevance: new(0.0)})
	const unrelated = "Explain the chemistry of chlorophyll in algae, ferns and houseplants"
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "Which houseplants should I buy?"}, "Has a cat")
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: unrelated})
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: unrelated, MinRelevance: new(0.15)}, "Has a cat")
	r.wantRecalled(&pb.RecallRequest{Q: "houseplants", User: "bob"})
}

func TestAVectorDoesNotLoseALiteralMatchOfACue(t *testing.T) {
	r := start(t)
	r.rememberWithCues("Has a cat", "pets, houseplants, furniture, travel")
	for _, q := range []string{"Which houseplants should I buy?", "What furniture should I get?", "Travel plans?"} {
		r.service.Search.Embed = nil
		byWords := r.wantRecalled(&pb.RecallRequest{User: "ada", Q: q}, "Has a cat")
		r.useMargins(fixedMargins{})
		withVector := r.wantRecalled(&pb.RecallRequest{User: "ada", Q: q}, "Has a cat")
		if !t.Failed() && withVector.Items[0].Relevance != byWords.Items[0].Relevance {
			t.Errorf("%s: got %v with a vector, and %v without", q, withVector.Items, byWords.Items)
		}
	}
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "Explain the chemistry of chlorophyll in algae, ferns and houseplants"})
	r.rememberOf("ada", "Plays chess")
	r.useMargins(fixedMargins{"Plays chess": -0.28})
	r.wantRecalled(profileOf("ada", "Which houseplants should I buy?"), "Has a cat", "Plays chess")
	r.useMargins(fixedMargins{"Has a cat": 1})
	if items := r.recall(&pb.RecallRequest{User: "ada", Q: "Travel plans?"}).Items; len(items) != 1 || items[0].Relevance < 0.9 {
		t.Errorf("with a close vector, got %v", items)
	}
}

func TestAMemoryWithCuesNeedsMoreRelevanceUnlessItSharesAWord(t *testing.T) {
	r := start(t)
	r.rememberWithCues("Has a ferret", "pets")
	r.rememberWithCues("Is vegan", "food")
	r.rememberOf("ada", "Plays chess")
	r.useMargins(fixedMargins{"Is vegan": 0.2, "Plays chess": 0.02, "Has a ferret": 0.001})
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "evening"}, "Is vegan", "Plays chess")
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "evening", MinRelevance: new(0.15)}, "Is vegan", "Plays chess", "Has a ferret")
	r.wantRecalled(profileOf("ada", "evening"), "Is vegan", "Plays chess", "Has a ferret")
	r.useMargins(fixedMargins{"Has a ferret": -0.07})
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "ferret grooming salons nearby"}, "Has a ferret")
}

func TestABasicFactGainsOnlyInAProfile(t *testing.T) {
	r := start(t)
	r.putMemory(&pb.PutMemoryRequest{User: "ada", Text: "Is vegan", Metadata: map[string]string{"basic": "true"}})
	r.rememberOf("ada", "Plays chess")
	r.rememberOf("ada", "Owns a kayak")
	r.useMargins(fixedMargins{"Is vegan": 0.1, "Plays chess": 0.23, "Owns a kayak": 0.25})
	r.wantRecalled(profileOf("ada", "evening"), "Owns a kayak", "Is vegan", "Plays chess")
	r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "evening"}, "Owns a kayak", "Plays chess", "Is vegan")
}

func TestADefaultProfileEndsEarlyOnlyForUnrelatedMemoriesWithCuesAndVectors(t *testing.T) {
	cues := map[string]string{"cues": "travel"}
	for name, c := range map[string]struct {
		metadata       map[string]string
		hasVectors     bool
		maxChars, want int
	}{
		"cues and vectors": {cues, true, 0, 2000}, "no cues": {nil, true, 0, 4000},
		"no vectors": {cues, false, 0, 4000}, "another size": {cues, true, 5000, 5000},
	} {
		r := start(t)
		r.addSmallTalk(c.metadata)
		if c.hasVectors {
			r.useMargins(fixedMargins{})
		}
		req := profileOf("ada", "evening")
		req.MaxChars = int32(c.maxChars)
		if got := len(r.recall(req).Text); got > c.want || got < c.want-60 {
			t.Errorf("%s: got %d characters, want about %d", name, got, c.want)
		}
	}
}

func TestCuesAreNeitherInheritedNorCompared(t *testing.T) {
	r := start(t)
	old := r.putMemory(&pb.PutMemoryRequest{User: "ada", Text: "Has a cat", Metadata: map[string]string{"cues": "pets", "basic": "true"}})
	repeat := r.putMemory(&pb.PutMemoryRequest{User: "ada", Text: "Has a cat", Metadata: map[string]string{"cues": "vets", "basic": "false"}})
	if repeat.Id != old.Id || repeat.Metadata["cues"] != "pets" {
		t.Errorf("the repeat of %v is %v", old, repeat)
	}
	next := r.putMemory(&pb.PutMemoryRequest{Text: "Has a dog", Supersedes: old.Id, Metadata: map[string]string{"cues": "walks"}})
	if !maps.Equal(next.Metadata, map[string]string{"user_id": "ada", "cues": "walks"}) {
		t.Errorf("a successor with cues has %v", next.Metadata)
	}
	last := r.putMemory(&pb.PutMemoryRequest{Text: "Has no pet", Supersedes: next.Id})
	if !maps.Equal(last.Metadata, map[string]string{"user_id": "ada"}) {
		t.Errorf("a successor without metadata has %v", last.Metadata)
	}
}

func TestARepeatAddsMissingCuesOrSaysHowToSetThem(t *testing.T) {
	r := start(t)
	const text = "Runs marathons"
	old := r.putMemory(&pb.PutMemoryRequest{Text: text})
	source := r.putMemory(&pb.PutMemoryRequest{Text: "Owns a kayak"})
	cues := map[string]string{"cues": "shoes, knees", "basic": "true"}
	wantWarning := func(req *pb.PutMemoryRequest, kept map[string]string) {
		t.Helper()
		m := r.putMemory(req)
		warning := strings.Join(m.Warnings, " ")
		warns := strings.HasPrefix(warning, "cues_not_stored") && strings.Contains(warning, old.Key)
		if m.Id != old.Id || !maps.Equal(m.Metadata, kept) || !warns {
			t.Errorf("the repeat %v gave %v", req, m)
		}
	}
	wantWarning(&pb.PutMemoryRequest{Text: text, Metadata: cues, SourceIds: []string{source.Id}}, nil)
	for range 2 {
		m := r.putMemory(&pb.PutMemoryRequest{Text: text, Metadata: cues})
		if m.Id != old.Id || !maps.Equal(m.Metadata, cues) || len(m.Warnings) > 0 {
			t.Errorf("the repeat of %v is %v", old, m)
		}
	}
	r.wantRecalled(&pb.RecallRequest{Q: "shoes"}, text)
	other := map[string]string{"cues": "breakfast"}
	wantWarning(&pb.PutMemoryRequest{Text: text, Metadata: other}, cues)
	if m := r.putMemory(&pb.PutMemoryRequest{Text: text, Metadata: other, Key: old.Key}); m.Id != old.Id || len(m.Warnings) > 0 {
		t.Errorf("the put under the key gave %v", m)
	}
	r.wantRecalled(&pb.RecallRequest{Q: "breakfast"}, text)
}

func TestNoPutIsRefusedForItsCues(t *testing.T) {
	r := start(t)
	if cues := strings.Repeat("é ", 500); r.rememberWithCues("Has a cat", cues).Metadata["cues"] != cues {
		t.Error("cues that fit were changed")
	}
	metadata := map[string]string{"cues": strings.Repeat("é", 20_000), "basic": "true"}
	for i := range 48 {
		metadata[fmt.Sprintf("%02d", i)] = strings.Repeat("x", 168)
	}
	if m := r.putMemory(&pb.PutMemoryRequest{Text: "Has a dog", Metadata: metadata}); m.Metadata["cues"] != strings.Repeat("é", 200) {
		t.Errorf("got the cues %q", m.Metadata["cues"])
	}
}

func TestAFollowUpKeepsTheFactsOfEarlierMessages(t *testing.T) {
	r := start(t)
	const snack, first = "Avoids any snack with sesame", "Suggest a snack for the train."
	r.rememberOf("ada", snack)
	r.rememberWithCues("Has a cat", "houseplants")
	r.rememberOf("ada", "Owns a kayak")
	r.addSmallTalk(nil)
	r.exchange("old", "user_id=ada", first, "Try an apple.")
	direct := r.recall(profileOf("ada", first)).Items[0]
	req := profileOf("ada", "Any other ideas?")
	if text := r.recall(req).Text; strings.Contains(text, snack) {
		t.Fatalf("the follow-up alone finds the fact: %s", text)
	}
	req.EarlierMessages = []string{first, "Name some houseplants"}
	reply := r.recall(req)
	if !strings.Contains(reply.Text, snack) || !strings.Contains(reply.Text, "Has a cat") || strings.Contains(reply.Text, "[user") {
		t.Errorf("got %s", reply.Text)
	}
	req.Q = "kayak"
	req.EarlierMessages = []string{first, ""}
	items := r.recall(req).Items
	if items[0].Text != "Owns a kayak" || items[1].Text != snack || math.Abs(items[1].Relevance-0.6*direct.Relevance) > 1e-9 {
		t.Errorf("after a change of subject, got %v; the first message gave %v", items[:2], direct)
	}
	for _, earlier := range [][]string{{"a", "b", "c"}, {strings.Repeat("x", search.MaxQueryBytes+1)}} {
		_, err := r.service.Recall(t.Context(), &pb.RecallRequest{User: "ada", Q: "more", EarlierMessages: earlier})
		r.WantRefusal(err, graph.Invalid, "earlier_messages")
	}
}

func TestAFailedEndpointIsAskedOnceForARecall(t *testing.T) {
	r := start(t)
	r.rememberOf("ada", "Owns a kayak")
	calls := 0
	r.service.Search.Embed = func(context.Context, string, bool) (search.QueryVector, error) {
		calls++
		return nil, context.DeadlineExceeded
	}
	reply := r.wantRecalled(&pb.RecallRequest{User: "ada", Q: "more", EarlierMessages: []string{"hello", "kayak"}}, "Owns a kayak")
	if calls != 1 || len(reply.Warnings) != 1 {
		t.Errorf("got %d calls and the warnings %q", calls, reply.Warnings)
	}
}

func TestAWarningNamesTheEmbedderThatIsSlow(t *testing.T) {
	for embedder, localProblem := range map[string]func(context.Context) string{
		"the embedding endpoint":    nil,
		"the local embedding model": func(context.Context) string { return "" },
	} {
		r := start(t)
		r.rememberOf("ada", "Plays chess")
		r.service.Search.LocalProblem = localProblem
		r.service.Search.Embed = func(context.Context, string, bool) (search.QueryVector, error) {
			return nil, context.DeadlineExceeded
		}
		reply, err := r.service.Recall(statedDeadline{t.Context()}, profileOf("ada", "chess"))
		if err != nil || !slices.Contains(reply.Warnings, embedder+" is too slow: ranked by words only") {
			t.Errorf("%s: got %v, %v", embedder, reply, err)
		}
	}
}

// A refusingGraph has a plugin that refuses the text of every query.
type refusingGraph struct{ search.Graph }

func (refusingGraph) ScreenQueryText(context.Context, string) (string, error) {
	return "", errors.New("refused")
}

func TestTheWarningAboutAPluginNamesNoEndpoint(t *testing.T) {
	r := start(t)
	r.rememberOf("ada", "Plays chess")
	r.service.Search.Graph = refusingGraph{r.service.Search.Graph}
	r.service.Search.LocalProblem = func(context.Context) string { return "" }
	r.service.Search.Embed = func(context.Context, string, bool) (search.QueryVector, error) {
		return nil, errors.New("the query was embedded")
	}
	want := []string{"a plugin did not let the query pass to the embedding model: ranked by words only"}
	if got := r.recall(profileOf("ada", "chess")).Warnings; !slices.Equal(got, want) {
		t.Errorf("got the warnings %q, want %q", got, want)
	}
}
