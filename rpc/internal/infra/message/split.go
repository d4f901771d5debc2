package message

// This file takes a request apart without decoding it, so that messages which were sent before need no parsing.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// A Split is a request body or a list of messages, as JSON text whose values have not been validated.
type Split struct {
	// members is nil for a bare list.
	members []rawjson.Member
	// List is the name of the member with the messages, and empty for a bare list.
	List string
	// Instructions are the system messages with which the list begins, and Turns its other elements.
	Instructions, Turns [][]byte
}

// SplitRequest returns nil for a text that has no list of messages.
func SplitRequest(text []byte) *Split {
	s := &Split{}
	elements, ok := rawjson.SplitArray(text)
	if members, isObject := rawjson.SplitObject(text); isObject {
		s.members = members
		s.List = ListMember(func(name string) bool { return s.Member(name) != nil })
		list := rawjson.Find(members, s.List)
		elements = list.Elements
		ok = s.List != "" && list.Value[0] == '['
	}
	if !ok {
		return nil
	}
	n := 0
	for n < len(elements) && NamesInstruction(roleAndType(elements[n])) {
		n++
	}
	s.Instructions = elements[:n:n]
	s.Turns = elements[n:]
	return s
}

// ListMember returns the member of a request body that has its messages, or "" if the object may be something else. has
// reports whether a member is present and not null.
func ListMember(has func(name string) bool) string {
	found := slices.DeleteFunc(slices.Clone(listMembers), func(name string) bool { return !has(name) })
	if len(found) != 1 || slices.ContainsFunc([]string{"role", "type", "args", "kwargs"}, has) {
		return ""
	}
	return found[0]
}

// NamesInstruction reports whether the members role and type are those of a system message.
func NamesInstruction(role, kind string) bool {
	known, _ := ParseRole(cmp.Or(role, kind))
	return known.IsInstruction()
}

func roleAndType(element []byte) (role, kind string) {
	for name, value := range rawjson.Members(element) {
		switch name {
		case "role":
			role, _ = rawjson.String(value)
		case "type":
			kind, _ = rawjson.String(value)
		}
	}
	return role, kind
}

// Member returns the first of the members that is present and not null, or nil.
func (s *Split) Member(names ...string) []byte {
	for _, name := range names {
		if value := rawjson.Find(s.members, name).Value; value != nil && string(value) != "null" {
			return value
		}
	}
	return nil
}

// System returns the system prompt that is given beside the messages, or nil.
func (s *Split) System() []byte { return s.Member(systemMembers...) }

// LastReply returns the index of the turn with which the last reply begins, or 0.
func (s *Split) LastReply() int {
	isReply := func(i int) bool {
		name, kind := roleAndType(s.Turns[i])
		role, _ := ParseRole(cmp.Or(name, kind))
		isItem := name == "" && role == "" && kind != ""
		return role == Assistant || isItem && !strings.HasSuffix(kind, "_output")
	}
	i := len(s.Turns)
	for i > 0 && !isReply(i-1) {
		i--
	}
	for i > 0 && isReply(i-1) {
		i--
	}
	return i
}

// Without returns the text without its first turns and, if tools is true, without its member "tools".
func (s *Split) Without(turns int, tools bool) []byte {
	list := rawjson.JoinArray(slices.Concat(s.Instructions, s.Turns[turns:]))
	if s.List == "" {
		return list
	}
	members := slices.Clone(s.members)
	for i, m := range members {
		if m.Name == s.List {
			members[i].Value = list
		} else if m.Name == "tools" && tools {
			members[i].Value = nil
		}
	}
	return rawjson.JoinObject(members)
}

// Settings returns the request without its messages, its system prompt and its member "tools".
func (s *Split) Settings() []byte {
	return rawjson.JoinObject(slices.DeleteFunc(slices.Clone(s.members), func(m rawjson.Member) bool {
		return m.Name == s.List || m.Name == "tools" || slices.Contains(systemMembers, m.Name)
	}))
}
