package story

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func conversations(s Story) (all []Conversation) {
	for _, step := range s.Steps {
		all = append(all, step.Conversations...)
	}
	return all
}

func TestASeedGivesOneStoryWithUniqueMarkers(t *testing.T) {
	if !reflect.DeepEqual(generate(7), generate(7)) || reflect.DeepEqual(generate(7).Steps, generate(8).Steps) {
		t.Error("a story must depend on its seed, and on nothing else")
	}
	seen := map[string]bool{}
	for _, c := range conversations(generate(7)) {
		for marker := range NewSession(c, time.Time{}).Texts {
			if seen[marker] || firstMarker(marker) != marker {
				t.Errorf("marker %s is repeated or malformed", marker)
			}
			seen[marker] = true
		}
	}
}

func TestShrinkKeepsOnlyWhatAFailureNeeds(t *testing.T) {
	runs := 0
	fails := func(s Story) bool {
		runs++
		return strings.Contains(s.String(), "event restart") && slices.ContainsFunc(conversations(s), func(c Conversation) bool {
			return c.Way == "vercel" && slices.ContainsFunc(c.Turns, func(t Turn) bool { return t.Has(Retry) })
		})
	}
	story := generate(3)
	short := Shrink(story, Suspect{1, "masking"}, 100, fails) // the suspect is the wrong one
	for level := range levels {
		if len(short.elements(level)) != 1 || !fails(short) {
			t.Fatalf("want one event, conversation, turn and feature, got %s", short)
		}
	}
	if !reflect.DeepEqual(story, generate(3)) {
		t.Error("Shrink changed its argument")
	}
	runs = 0
	if short := Shrink(story, Suspect{}, 5, fails); runs != 5 || !fails(short) {
		t.Errorf("a budget of 5 took %d runs, and gave %s", runs, short)
	}
}

func TestKnownFailuresMatchExactly(t *testing.T) {
	known, err := parseKnown("# title\narchival archived usage missing # a\nany-way new why extra # b\nvercel new calls missing # c\n")
	if err != nil {
		t.Fatal(err)
	}
	others := []string{"archival archived usage extra", "archival live usage missing", "genai new calls missing", "restart live why extra"}
	failures := map[string]failure{"archival archived usage missing": {}, "genai new why extra": {}}
	for _, kind := range others {
		failures[kind] = failure{}
	}
	unlisted, passing := compareKnown(known, failures)
	if !slices.Equal(unlisted, others) || !slices.Equal(passing, []string{"vercel new calls missing"}) {
		t.Errorf("unlisted %q, passing %q", unlisted, passing)
	}
	for _, text := range []string{"a b c d", "a b c # reason", "a b c d # x\na b c d # y", "any-way live c d # reason"} {
		if _, err := parseKnown(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

// lossyRestore stands for a server that lists no scores once it has restored an archive.
type lossyRestore struct {
	http.Transport
	restored bool
}

func (l *lossyRestore) RoundTrip(req *http.Request) (*http.Response, error) {
	l.restored = l.restored || strings.HasSuffix(req.URL.Path, "/restore")
	if l.restored && req.Method == "GET" && req.URL.Path == "/v1/scores" {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
	}
	return l.Transport.RoundTrip(req)
}

// Archival may lose the very same score one step earlier.
func TestAListedFailureDoesNotHideANewOne(t *testing.T) {
	t.Parallel()
	scored := Conversation{ID: 1, User: Users[0], Way: "record-call", Turns: []Turn{{ID: 2, Features: Features{Score}}}}
	story := Story{Subject: Users[0], Steps: []Step{{Conversations: []Conversation{scored}}, {Event: "archival"}, {Event: "archive-restore"}}}
	failures := play(t, serverBinary(t), story, &lossyRestore{})
	unlisted, _ := compareKnown(knownFailures(t), failures)
	want := []string{
		"archive-restore all score-rules.checks missing", "archive-restore all score-rules.scores missing",
		"archive-restore all score-rules.sessions missing", "archive-restore live scores missing",
	}
	if !slices.Equal(unlisted, want) {
		t.Errorf("unlisted failures are %q, want %q; all: %v", unlisted, want, failures)
	}
}

func TestTheDesignSaysWhatEachWayLacks(t *testing.T) {
	design, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	var table strings.Builder
	for _, way := range waysIn {
		fmt.Fprintf(&table, "| `%s` | %s |\n", way.name, strings.Join(each(way.lacks, func(f Feature) string { return string(f) }), ", "))
	}
	if !strings.Contains(string(design), table.String()) {
		t.Errorf("DESIGN.md must have these rows:\n%s", &table)
	}
}
