package memory_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// relevanceOfTurn records a message of a new user, and returns its relevance to a question.
func (r *rig) relevanceOfTurn(user, text, question string) float64 {
	r.t.Helper()
	r.exchange(user, "user_id="+user, text, "Noted.")
	items := r.recall(&pb.RecallRequest{Q: question, User: user, MinRelevance: new(0.0)}).Items
	i := slices.IndexFunc(items, func(item *pb.RecalledItem) bool { return item.Kind == "user" })
	if i < 0 {
		r.t.Fatalf("%s: the message is not among %v", user, items)
	}
	return items[i].Relevance
}

func TestATurnIsScoredByItsBest300Characters(t *testing.T) {
	// apart returns a text in which the second word begins so many characters after the first.
	apart := func(first, second, filler string, chars int) string {
		text := []rune(first + " " + strings.Repeat(filler, chars))
		return string(text[:chars-1]) + " " + second
	}
	long := strings.Repeat("lorem ipsum ", 2000)
	const german = "Ich habe mir das nicht so vorgestellt, und es ist auch nicht von mir. "
	for name, c := range map[string]struct {
		question, text string
		isCovered      bool
	}{
		"within":              {"kayak harbor", apart("kayak", "harbor", "lorem ", 299), true},
		"beyond":              {"kayak harbor", apart("kayak", "harbor", "lorem ", 300), false},
		"wide-within":         {"kayak harbor", apart("kayak", "harbor", "море ", 299), true},
		"wide-beyond":         {"kayak harbor", apart("kayak", "harbor", "море ", 300), false},
		"in-the-middle":       {"kayak harbor", "kayak " + long + "harbor and kayak " + long + "harbor", true},
		"repeated-word":       {"kayak harbor", apart("kayak", apart("kayak", "harbor", "lorem ", 200), "lorem ", 200), true},
		"repeats-do-not-add":  {"kayak harbor", strings.Repeat("kayak ", 2000) + long + "harbor", false},
		"german-stems-within": {"Wohnung Garten", german + long + german + "Wohnungen und Garten " + strings.Repeat(german, 400), true},
		"german-stems-beyond": {"Wohnung Garten", "Wohnungen " + strings.Repeat(german, 10) + "Garten", false},
	} {
		got := start(t).relevanceOfTurn(name, c.text, c.question)
		if isCovered := got > 0.99; isCovered != c.isCovered || got < 0.1 {
			t.Errorf("%s: the relevance is %v, want full coverage: %t", name, got, c.isCovered)
		}
	}
}

func TestTheDefaultMinimumOfATurnYieldsToTheRequest(t *testing.T) {
	r := start(t)
	words := strings.Fields("kayak harbor lantern walnut violin glacier saddle tulip")
	// The question's words are equally rare, so a turn with n of them has the relevance n/√(8×5).
	for i, part := range [][]string{words[:1], words[1:3], words[3:]} {
		r.exchange(fmt.Sprint(i), "user_id=ada", strings.Join(part, " "), "")
	}
	for _, c := range []struct {
		profile bool
		minimum *float64
		want    []int
	}{
		{false, nil, []int{2, 5}},
		{true, nil, []int{5}},
		{false, new(0.0), []int{1, 2, 5}},
		{false, new(0.15), []int{1, 2, 5}},
		{true, new(0.15), []int{1, 2, 5}},
		{false, new(0.5), []int{5}},
	} {
		req := &pb.RecallRequest{Q: strings.Join(words, " "), User: "ada", Profile: c.profile, MinRelevance: c.minimum}
		var got []int
		for _, item := range r.recall(req).Items {
			got = append(got, len(strings.Fields(item.Text)))
		}
		slices.Sort(got)
		if !slices.Equal(got, c.want) {
			t.Errorf("%v: got the turns with %v words, want %v", req, got, c.want)
		}
	}
}
