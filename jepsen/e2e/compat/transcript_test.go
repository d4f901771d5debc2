package compat

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// This file compares what two servers answered to the same writes. Each chose its own ids and read its own clock.

// A transcript holds the answers of one server in one case.
type transcript struct {
	requests []string
	answers  map[string]answer
}

// add names a request without its generated ids, and numbers it if it is a repetition.
func (tr *transcript) add(request string, a answer) {
	request = generatedID.ReplaceAllString(request, "ID")
	name := request
	for n := 2; slices.Contains(tr.requests, name); n++ {
		name = fmt.Sprint(request, " #", n)
	}
	if tr.answers == nil {
		tr.answers = map[string]answer{}
	}
	tr.requests = append(tr.requests, name)
	tr.answers[name] = a
}

var (
	// generatedID matches a UUID that begins with a time, also as a trace id. An id that is derived from the input must be equal.
	generatedID = regexp.MustCompile(`\b0[0-9a-f]{7}-?[0-9a-f]{4}-?[78][0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}\b`)
	unixNanos   = regexp.MustCompile(`"\d{19}"`)
	timestamp   = regexp.MustCompile(`\d{4}-\d\d-\d\d(T[\d:.]+Z)?`)
)

// A matcher compares the transcripts of one case, which ran from start to end.
type matcher struct {
	start, end time.Time
	// These pair the generated ids, so that a reference to another record is a difference.
	buildIDs, releaseIDs map[string]string
}

func newMatcher(start, end time.Time) matcher {
	return matcher{start, end, map[string]string{}, map[string]string{}}
}

// compare reports the differences that are neither unstable nor corrected.
func (m matcher) compare(caseName string, release, build transcript, corrected corrections) (reports []string) {
	for _, request := range release.requests {
		want := release.answers[request]
		got, sent := build.answers[request]
		found := differences("status", want.status, got.status)
		if !sent {
			found = []string{"request is absent"}
		}
		if len(found) == 0 && want != got {
			wanted := m.decode(want)
			found = differences("", wanted, m.align("", wanted, m.decode(got)))
		}
		found = withoutUnstable(unstableInWrites, caseName+" "+request, found)
		reports = append(reports, corrected.unexplained(caseName, request, found)...)
	}
	return reports
}

// decode replaces the times and dates that a server took from its clock.
func (m matcher) decode(a answer) any {
	a.text = timestamp.ReplaceAllStringFunc(a.text, func(text string) string {
		if text == m.start.UTC().Format(time.DateOnly) || text == m.end.UTC().Format(time.DateOnly) {
			return "TODAY"
		}
		if at, err := time.Parse(time.RFC3339, text); err == nil && m.isNow(at) {
			return "NOW"
		}
		return text
	})
	a.text = unixNanos.ReplaceAllStringFunc(a.text, func(text string) string { // the version of a memory
		if nanos, err := strconv.ParseInt(strings.Trim(text, `"`), 10, 64); err == nil && m.isNow(time.Unix(0, nanos)) {
			return `"NOW"`
		}
		return text
	})
	return a.decode()
}

func (m matcher) isNow(at time.Time) bool {
	const margin = time.Minute // a server may round a time, or subtract a duration
	return at.After(m.start.Add(-margin)) && at.Before(m.end.Add(margin))
}

// dataMaps are the members whose keys are data. A new key in one is a difference, and not an added field.
var dataMaps = []string{"metadata", "session_metadata", "custom", "properties", "attributes"}

// align returns the build's value of a member with the release's ids.
// It also removes the incomparable members from want, and adds the new keys of dataMaps to it, as null.
func (m matcher) align(member string, want, got any) any {
	switch got := got.(type) {
	case string:
		return m.withReleaseIDs(fmt.Sprint(want), got)
	case []any:
		if wanted := list(want); len(wanted) == len(got) {
			for i := range got {
				got[i] = m.align(member, wanted[i], got[i])
			}
		}
	case map[string]any:
		wanted := object(want)
		removeIncomparable(wanted)
		// The metadata of a prompt or a response is a message, which has the map `custom`.
		isData := wanted != nil && slices.Contains(dataMaps, member) && wanted["custom"] == nil
		for _, key := range slices.Sorted(maps.Keys(got)) {
			if isData && wanted[key] == nil {
				wanted[key] = nil
			}
			got[key] = m.align(key, wanted[key], got[key])
		}
	}
	return got
}

// removeIncomparable deletes the members that a server computes from its clock or its generated ids.
func removeIncomparable(members map[string]any) {
	delete(object(members, "recording"), "keys") // repeated writes show whether these lookup keys work
	if members["start_time"] == "NOW" {
		delete(members, "duration_ms")
	}
}

// withReleaseIDs pairs the ids at the same positions in two texts, unless either has a partner, and replaces those of got.
func (m matcher) withReleaseIDs(want, got string) string {
	if want == got {
		return got
	}
	wanted := generatedID.FindAllString(want, -1)
	for i, id := range generatedID.FindAllString(got, len(wanted)) {
		if m.releaseIDs[id] == "" && m.buildIDs[wanted[i]] == "" {
			m.releaseIDs[id] = wanted[i]
			m.buildIDs[wanted[i]] = id
		}
		if m.releaseIDs[id] == wanted[i] {
			got = strings.Replace(got, id, wanted[i], 1)
		}
	}
	return got
}

func TestTranscriptsMayDifferOnlyInGeneratedIDsAndTheClock(t *testing.T) {
	const text = `{"ids": ["<1>", "<2>"], "parent": "<1>", "imported": "0aaaaaaa-0000-5000-8000-000000000000",
		"arrived": "2026-10-01T12:00:01Z", "stated": "2026-10-01T09:00:00Z", "metadata": {"team": "a"}}`
	transcriptOf := func(server, text string) (tr transcript) {
		ids := strings.NewReplacer("<", "01900000-0000-7000-8000-0000000000"+server, ">", "")
		tr.add(ids.Replace("GET /v1/nodes/<1>"), answer{200, ids.Replace(text)})
		return tr
	}
	start := time.Date(2026, 10, 1, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name, old, new string
		reported       bool
	}{
		{"later arrival", "12:00:01", "12:00:02.5", false},
		{"added field", `"parent"`, `"new": 1, "parent"`, false},
		{"other parent", `"parent": "<1>"`, `"parent": "<2>"`, true},
		{"new parent", `"parent": "<1>"`, `"parent": "<3>"`, true},
		{"merged records", "<2>", "<1>", true},
		{"other derived id", "0aaa", "0bbb", true},
		{"lost time", "09:00:00", "12:00:01", true},
		{"added metadata", `"team"`, `"user": "ada", "team"`, true},
	} {
		changed := transcriptOf("b", strings.Replace(text, c.old, c.new, 1))
		got := newMatcher(start, start.Add(time.Minute)).compare(c.name, transcriptOf("a", text), changed, nil)
		if (len(got) > 0) != c.reported {
			t.Errorf("%s: got %q, want a report: %v", c.name, got, c.reported)
		}
	}
}
