package story

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// failure is an example of a kind. A kind reads "CAUSE STATE ANSWER SYMPTOM"; see DESIGN.md.
type failure struct {
	Suspect
	detail string
}

// judge attributes each wrong answer to the step after which it first appears.
type judge struct {
	event    string
	failures map[string]failure
	// wrong has the wrong answers so far, with their values.
	wrong map[string]bool
}

func (j *judge) fail(s *session, answer, symptom, detail string) {
	cause := j.event
	state := "all"
	example := failure{Suspect{Event: j.event}, detail}
	if s != nil {
		example.Conversation = s.ID
		state = string(s.State)
		if !s.arrived {
			cause = s.Way
			state = "new"
		}
	}
	// A value that was wrong on arrival is reported once. One that an event made wrong is reported once in each state,
	// so that a loss by archival does not hide a failed restore.
	instance := fmt.Sprint(answer, symptom, example.Conversation, detail)
	if j.wrong["new"+instance] || j.wrong[state+instance] {
		return
	}
	j.wrong[state+instance] = true
	kind := strings.Join([]string{cause, state, answer, symptom}, " ")
	j.failures[kind] = cmp.Or(j.failures[kind], example)
}

// containing stands for any text that contains it.
type containing string

// symptom says how a value differs from the model's. It is empty if they agree.
func symptom(got string, want any) string {
	switch want := want.(type) {
	case int:
		return symptom(got, float64(want))
	case float64:
		switch n, err := strconv.ParseFloat(cmp.Or(got, "0"), 64); {
		case err != nil:
			return "differs"
		case math.Abs(n-want) < 1e-9:
			return ""
		case n == 0:
			return "zero"
		case n < want:
			return "low"
		}
		return "high"
	case containing:
		if strings.Contains(got, string(want)) {
			return ""
		}
	case time.Time:
		if at, err := time.Parse(time.RFC3339, got); err == nil && at.Equal(want) {
			return ""
		}
	}
	switch got {
	case fmt.Sprint(want):
		return ""
	case "":
		return "empty"
	}
	return "differs"
}

// fields compares the members of a reply with the model's values, which want has by their paths.
func (j *judge) fields(s *session, answer, key string, got, want object) (ok bool) {
	ok = true
	for path, value := range want {
		if how := symptom(got.text(path), value); how != "" {
			j.fail(s, answer+"."+path, how, fmt.Sprintf("%s: got %q, want %q", key, got.text(path), fmt.Sprint(value)))
			ok = false
		}
	}
	return ok
}

// count compares how often a record appears with whether it should.
func (j *judge) count(s *session, answer, key string, got int, want bool) (ok bool) {
	detail := fmt.Sprintf("%s appears %d times", key, got)
	switch {
	case !want && got > 0:
		j.fail(s, answer, "extra", detail)
	case want && got == 0:
		j.fail(s, answer, "missing", detail)
	case got > 1:
		j.fail(s, answer, "repeated", detail)
	default:
		return true
	}
	return false
}

// row is an item that a list must have.
type row struct {
	key string
	// trait narrows the kind of a missing or repeated row, as in ":failed".
	trait string
	// at is the time by which the list selects.
	at     time.Time
	fields object
}

// rows compares a session's items in a list with the model's. It reports whether each appears once, and no other.
func (j *judge) rows(s *session, answer string, got []object, key func(object) string, want []row) (ok bool) {
	ok = true
	byKey := groupBy(got, key)
	for _, r := range want {
		if j.count(s, answer+r.trait, r.key, len(byKey[r.key]), true) {
			j.fields(s, answer, r.key, byKey[r.key][0], r.fields)
		} else {
			ok = false
		}
		delete(byKey, r.key)
	}
	for key, items := range byKey {
		j.count(s, answer, key, len(items), false)
	}
	return ok && len(byKey) == 0
}

func groupBy[T any, K comparable](items []T, key func(T) K) map[K][]T {
	groups := map[K][]T{}
	for _, item := range items {
		k := key(item)
		groups[k] = append(groups[k], item)
	}
	return groups
}

// anyWay is the listed cause of a failure that does not depend on the way in.
const anyWay = "any-way"

// compareKnown returns the kinds that fail but are not listed, and those that are listed but do not fail.
func compareKnown(known map[string]bool, failures map[string]failure) (unlisted, passing []string) {
	unseen := maps.Clone(known)
	for _, kind := range slices.Sorted(maps.Keys(failures)) {
		_, rest, _ := strings.Cut(kind, " ")
		general := anyWay + " " + rest
		if !known[kind] && !known[general] {
			unlisted = append(unlisted, kind)
		}
		delete(unseen, kind)
		delete(unseen, general)
	}
	return unlisted, slices.Sorted(maps.Keys(unseen))
}

// parseKnown returns the kinds in the text of known-failures.txt.
func parseKnown(text string) (map[string]bool, error) {
	known := map[string]bool{}
	for line := range strings.Lines(text) {
		before, reason, _ := strings.Cut(line, "#")
		words := strings.Fields(before)
		kind := strings.Join(words, " ")
		switch {
		case kind == "":
			continue
		case len(words) != 4 || strings.TrimSpace(reason) == "":
			return nil, fmt.Errorf("%q: want CAUSE STATE ANSWER SYMPTOM # reason", line)
		case words[0] == anyWay && words[1] != "new":
			return nil, fmt.Errorf("%q: %s cannot stand for an event", kind, anyWay)
		case known[kind]:
			return nil, fmt.Errorf("%q is listed twice", kind)
		}
		known[kind] = true
	}
	return known, nil
}
