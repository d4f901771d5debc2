package conversation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// This file reports text that looks like a message and is in no record.

const (
	// maxAccountDepth is how deep the members of an item are searched.
	maxAccountDepth = 8
	// maxUnaccounted is how many texts of one item are reported one by one.
	maxUnaccounted = 5
)

// ReportUnused reports the messages and answers among the members of an item whose text is in no record of the sessions that
// are being written. They may be in metadata, which does not count.
func ReportUnused(s *records.Builder, where string, rest jsonvalue.Fields) {
	if len(rest) == 0 {
		return
	}
	a := &audit{Builder: s, where: where}
	for _, key := range rest.Keys() {
		if !slices.Contains(SystemKeys, key) && key != "tools" && key != "functions" {
			a.walk(key, key, rest[key], 0)
		}
	}
	if a.found > maxUnaccounted {
		s.Problem(where, "%s %s in no record", plural.Count(a.found-maxUnaccounted, "more text"),
			plural.Choose(a.found-maxUnaccounted, "looks like a message and is", "look like messages and are"))
	}
}

type audit struct {
	*records.Builder
	where string
	found int
}

func (a *audit) walk(path, key string, raw json.RawMessage, depth int) {
	raw = jsonvalue.Embedded(raw)
	if depth > maxAccountDepth || len(raw) == 0 {
		return
	}
	switch raw[0] {
	case '"':
		if text, _ := rawjson.String(raw); looksLikeAnswer(key) && strings.Contains(strings.TrimSpace(text), " ") {
			a.check(path, text)
		}
	case '[':
		for i, element := range jsonvalue.Elements(raw) {
			if element[0] == '{' || element[0] == '[' || looksLikeAnswer(key) {
				a.walk(path+"["+strconv.Itoa(i)+"]", key, element, depth+1)
			}
		}
	case '{':
		f, _ := jsonvalue.ParseFields(raw)
		if role, _, _ := speakerOf(f); role != "" && contentKey(f) != "" || key == "delta" {
			content := f[contentKey(f)]
			a.check(path, cmp.Or(joinLines([]json.RawMessage{content}), jsonvalue.FirstFields(content).FirstText("text", "content")))
			return
		}
		for _, name := range f.Keys() {
			a.walk(path+"."+name, name, f[name], depth+1)
		}
	}
}

// looksLikeAnswer recognizes the names under which logs keep what a model wrote.
func looksLikeAnswer(key string) bool {
	key = jsonvalue.PlainKey(key)
	for _, other := range []string{"expected", "reference", "gold", "true", "correct", "ideal", "target"} {
		if strings.HasPrefix(key, other) {
			return false
		}
	}
	return slices.ContainsFunc([]string{"response", "completion", "reply", "answer", "generatedtext", "modeloutput", "llmoutput", "outputtext"},
		func(word string) bool { return strings.HasSuffix(key, word) }) || key == "output"
}

func (a *audit) check(path, text string) {
	text = strings.TrimSpace(text)
	if text == "" || HasText(a.Builder, text) {
		return
	}
	a.found++
	if a.found <= maxUnaccounted {
		a.Problem(strings.TrimPrefix(a.where+", "+truncate.Bytes(path, 200), ", "),
			"looks like a message and is in no prompt, response or tool result: %q", records.CutLong(text))
	}
}

// HasText reports whether a record of the latest session begins with the first line of a text.
func HasText(s *records.Builder, text string) bool {
	if len(s.Sessions) == 0 {
		return false
	}
	one := s.Sessions[len(s.Sessions)-1]
	if one.Texts == nil {
		one.Texts = map[string]bool{}
	}
	for _, t := range slices.Concat(one.Graph.Chat.Turns[one.Indexed:], one.Graph.Chat.Waiting) {
		one.Texts[firstLine(t.Text())] = true
	}
	one.Indexed = len(one.Graph.Chat.Turns)
	return one.Texts[firstLine(text)]
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return strings.TrimSpace(line)
}

// KeysSeen names the keys of an object for a report.
func KeysSeen(f jsonvalue.Fields) string {
	const maxKeys = 12
	if f == nil {
		return ""
	}
	var names []string
	for _, key := range f.Keys()[:min(len(f), maxKeys)] {
		names = append(names, strconv.Quote(records.CutLong(key)))
	}
	if len(f) > maxKeys {
		names = append(names, fmt.Sprintf("and %d more", len(f)-maxKeys))
	}
	return " (keys: " + cmp.Or(strings.Join(names, ", "), "none") + ")"
}
