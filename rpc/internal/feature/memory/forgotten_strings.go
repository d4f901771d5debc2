package memory

// This file applies a request to forget to a JSON value, which may also hold state that its application needs.
//
// Ada asks to forget her pregnancy, and a memory has {"note": "Is pregnant", "seat": "aisle"}. The memory stays current, and
// its metadata lists "Is pregnant". No model gets it until a put leaves that string out.

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const (
	// maxPartChars is the length from which a string is split into clauses, so that a request can name one of them.
	maxPartChars = 200
	// A string whose letters have fewer than minPartBytes, such as "yes", says nothing without the name of its member.
	minPartBytes = 4
	// maxPartDepth is the depth from which the rest of a value counts as one string.
	maxPartDepth = 16
	// maxForgottenBytes bounds the list in a memory's metadata. A longer list becomes the empty string, which every value has.
	maxForgottenBytes = 4 << 10
)

var clause = regexp.MustCompile(`(?s).{20,200}?(?:\pP\s|[\n。])|.{1,200}`)

// A Part is a string, a number or another leaf of a value.
type Part struct {
	// Path has the names of the members around it, and String is what a request to forget names.
	Path, String string
}

// letters includes the letters of the path, so that a string is also found once it has become a name.
func (p Part) letters() string { return search.Letters(p.Path + p.String) }

// partsOf returns the parts of a memory. A text is one part.
func partsOf(m *pb.Memory) []Part {
	if m.Json == "" {
		return []Part{{String: m.Text}}
	}
	return appendParts(nil, rawValue(m.Json), nil, 0)
}

func appendParts(parts []Part, value json.RawMessage, names []string, depth int) []Part {
	before := len(parts)
	if depth < maxPartDepth {
		for name, member := range rawjson.Members(value) {
			parts = appendParts(parts, member, append(slices.Clip(names), truncate.Runes(name, maxPartChars)), depth+1)
		}
		for element := range rawjson.Elements(value) {
			parts = appendParts(parts, element, names, depth+1)
		}
	}
	if len(parts) > before {
		return parts
	}
	text, isString := rawjson.String(value)
	if !isString {
		text = string(value)
	}
	needsName := !isString || len(search.Letters(text)) < minPartBytes
	if last := len(names) - 1; needsName && last >= 0 {
		text = names[last] + ": " + text
		names = names[:last]
	}
	if search.Letters(text) == "" {
		return parts
	}
	return append(parts, Part{Path: strings.Join(names, "."), String: text})
}

// ForgettableParts returns the parts of a JSON memory that no request to forget has named yet.
func ForgettableParts(m *pb.Memory) (parts []Part) {
	if m.GetJson() == "" {
		return nil
	}
	forgotten := lettersOfEach(forgottenStrings(m))
	for _, whole := range partsOf(m) {
		pieces := []string{whole.String}
		if utf8.RuneCountInString(whole.String) > maxPartChars {
			pieces = clause.FindAllString(whole.String, -1)
		}
		for _, piece := range pieces {
			letters := search.Letters(piece)
			isForgotten := slices.ContainsFunc(forgotten, func(named string) bool { return strings.Contains(letters, named) })
			if letters != "" && !isForgotten {
				parts = append(parts, Part{Path: whole.Path, String: strings.TrimSpace(piece)})
			}
		}
	}
	return parts
}

func lettersOfEach(texts []string) (letters []string) {
	for _, text := range texts {
		letters = append(letters, search.Letters(text))
	}
	return letters
}

// forgottenStrings returns the list of a memory, which may be nil.
func forgottenStrings(m *pb.Memory) (list []string) {
	if stored.HasForgottenStrings(m) {
		return slices.Collect(rawjson.Strings([]byte(m.Metadata[stored.ForgottenStringsMetadata])))
	}
	return nil
}

// keepForgottenStrings adds more strings to the list of a memory, and removes from the list those that its value no longer has.
func keepForgottenStrings(m *pb.Memory, more ...[]string) {
	list := slices.Concat(forgottenStrings(m), slices.Concat(more...))
	if len(list) == 0 && !stored.HasForgottenStrings(m) {
		return
	}
	var present []string
	for _, part := range partsOf(m) {
		present = append(present, part.letters())
	}
	list = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(list))), func(text string) bool {
		named := search.Letters(text)
		return !slices.ContainsFunc(present, func(letters string) bool { return strings.Contains(letters, named) })
	})
	if len(list) == 0 {
		delete(m.Metadata, stored.ForgottenStringsMetadata)
		return
	}
	metadata := map[string]string{}
	maps.Copy(metadata, m.Metadata)
	entry := message.JSONText(list)
	metadata[stored.ForgottenStringsMetadata] = entry
	if len(entry) > maxForgottenBytes || graph.CheckMetadata("metadata", metadata) != nil {
		metadata[stored.ForgottenStringsMetadata] = `[""]`
	}
	m.Metadata = metadata
}

// withOnlyStrings returns a copy of a JSON memory with only some strings, so that a turn about its other state is not taken
// for a repetition. It returns a text memory as it is.
func withOnlyStrings(n *pb.Node, named []string) *pb.Node {
	if stored.Memory(n).Json == "" {
		return n
	}
	n = proto.CloneOf(n)
	stored.Memory(n).Json = message.JSONText(map[string][]string{"": named})
	return n
}
