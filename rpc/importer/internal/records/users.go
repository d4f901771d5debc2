package records

import (
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// likelyUser matches the plain keys that may name a user, but may also name an organization or an employee.
var likelyUser = regexp.MustCompile(`(user|customer|account|client|member|person|patient|student|employee|visitor|contact|owner)` +
	`(id|uuid|key|ref|hash|no|number|name|email)?$|^(uid|login|authorid|senderid|distinctid)$|email(address)?$`)

// UserIn returns the user that some pairs name, or "".
func UserIn(pairs []Pair) string {
	entries := make(map[string]string, len(pairs))
	for _, p := range pairs {
		entries[p.Key] = p.Value
		if p.Key == "metadata" { // a table has it as JSON text
			for _, inner := range Flatten(jsonvalue.FieldsIn(p.Value)) {
				entries["metadata."+inner.Key] = inner.Value
			}
		}
	}
	delete(entries, "")
	return strings.TrimSpace(entries[subject.UserKeyIn(entries)])
}

// WithUser returns pairs that begin with a user, under a key that filters and erasures match. user may be empty.
func WithUser(pairs []Pair, user string) []Pair {
	if user == "" {
		return pairs
	}
	named := Entry(recorded.UserMetadata, user)
	if slices.Contains(pairs, Entry("user", user)) && !slices.Contains(pairs, named) {
		named.Key = "user"
	}
	return append([]Pair{named}, slices.DeleteFunc(slices.Clone(pairs), func(p Pair) bool { return p.Key == named.Key })...)
}

// NoteLikelyUser notes a member that may name the user of a record that has none.
func (s *Builder) NoteLikelyUser(pairs []Pair) {
	for _, p := range pairs {
		if subject.IsID(p.Value) && s.checkedKeys.Add(p.Key) && likelyUser.MatchString(jsonvalue.PlainKey(p.Key)) {
			s.NoteOnce("user", s.where, "%q is not read as the user, so --user and an erasure do not find these records by it; "+
				"if it names the user, pass --column %q", CutLong(p.Key), CutLong(p.Key)+"=user")
		}
	}
}

// nameUser puts the user of a new session into its metadata.
func (s *Session) nameUser() {
	c := s.Spec.Conversation
	if user := UserIn(s.Spec.Metadata); c.Users == nil && user != "" {
		c.Users = []string{user}
	}
	if len(c.Users) > 1 {
		s.NoteOnce("users", s.Position(""), "has %d users; it is listed under the first, and erased with any of them", len(c.Users))
	}
	if !subject.IsID(c.ID) {
		c.ID = ""
	}
	s.Graph.Conversation = c
	s.Spec.Metadata = WithUser(s.Spec.Metadata, c.User())
}
