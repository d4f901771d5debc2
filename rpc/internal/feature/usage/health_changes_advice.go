package usage

// This file writes the command that scores the compared traces again. The command replaces scores, so it must select
// no other trace.

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const noRescoreCommand = "no command is shown, because a filter or a name cannot be written as one of its arguments"

var plainShellWord = regexp.MustCompile(`^[\w./:-][\w./:=-]*$`)

// rescoreAdvice returns a command that selects the compared traces that have the score, or else says why there is none.
// A judge has the name of its scores. model may be empty.
func (c *comparison) rescoreAdvice(name, model string) string {
	start := time.Unix(0, c.previous.from)
	if c.request.GetBefore() == nil { // the periods move with the clock, so a fraction of a second says nothing
		start = start.Add(time.Second - 1).Truncate(time.Second)
	}
	words := []string{"memory-graph", "score", "run", "--replace", "--score", scoring.Quote(name), "--after", timeArgument(start)}
	if model != "" && model != scoring.NoModel {
		words = append(words, "--model", model)
	}
	filters, ok := c.selectionFlags()
	if strings.HasPrefix(name, "-") {
		words = slices.Concat(words, filters, []string{"--", name})
	} else {
		words = slices.Concat(words, []string{name}, filters)
	}
	// A report escapes the characters that are not printable, and the command would then select something else.
	if !ok || strings.ContainsFunc(strings.Join(words, ""), func(r rune) bool { return !strconv.IsPrint(r) }) {
		return noRescoreCommand
	}
	for i, word := range words {
		words[i] = shellWord(word)
	}
	return strings.Join(words, " ")
}

// selectionFlags returns the request's end, filters and tenant as arguments. It returns false if no flag can express one.
func (c *comparison) selectionFlags() (words []string, ok bool) {
	req := c.request
	add := func(flag, value string, isSet bool) {
		if isSet {
			words = append(words, "--"+flag, value)
		}
	}
	add("before", timeArgument(req.GetBefore().AsTime()), req.GetBefore() != nil)
	add("service", req.GetService(), req.Service != nil)
	add("environment", req.GetEnvironment(), req.Environment != nil)
	excludedByDefault := stored.ExperimentEnvironment
	if req.Environment != nil {
		excludedByDefault = ""
	}
	add("exclude-environment", req.ExcludeEnvironment, req.ExcludeEnvironment != excludedByDefault)
	add("release", req.GetRelease(), req.Release != nil)
	for _, tag := range req.Tags {
		add("tag", tag, true)
	}
	add("user", req.User, req.User != "")
	add("session", req.SessionId, req.SessionId != "")
	for _, key := range slices.Sorted(maps.Keys(req.Metadata)) {
		if strings.Contains(key, "=") {
			return nil, false
		}
		add("metadata", key+"="+req.Metadata[key], true)
	}
	// --session would take a key for the id of another session, if there is one.
	add("metadata", stored.SessionKeyMetadata+"="+req.SessionKey, req.SessionKey != "")
	call := txn.CallOf(c.ctx)
	add("tenant", call.TenantName, call.NamesTenant || call.Tenant != graph.DefaultTenant)
	return words, true
}

func timeArgument(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// shellWord quotes a text for a POSIX shell. The result has no backtick, which a Markdown report would turn into a quote,
// and no run of spaces, which a report or a page would shorten.
func shellWord(text string) string {
	if plainShellWord.MatchString(text) {
		return text
	}
	quoted := strings.NewReplacer("'", `'\''`, "`", `'"$(printf '\140')"'`).Replace(text)
	for strings.Contains(quoted, "  ") {
		quoted = strings.ReplaceAll(quoted, "  ", " '' ")
	}
	return "'" + quoted + "'"
}
