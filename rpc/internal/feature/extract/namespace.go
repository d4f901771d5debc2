package extract

import (
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// placeholder returns the metadata key of a namespace element such as {user}.
func placeholder(element string) (key string, ok bool) {
	key, opened := strings.CutPrefix(element, "{")
	key, closed := strings.CutSuffix(key, "}")
	isName := key != "" && !strings.ContainsAny(key, "{}")
	return key, opened && closed && isName
}

// checkNamespace refuses a partial placeholder, which would silently put all users into one namespace.
func checkNamespace(namespace []string) error {
	for i, element := range namespace {
		if _, ok := placeholder(element); !ok && strings.ContainsAny(element, "{}") {
			return graph.Invalidf(fmt.Sprintf("namespace[%d]", i), "has braces, but is not a whole placeholder such as {user}")
		}
	}
	return graph.CheckMemoryKey("namespace", namespace, "")
}

// ruleFor returns the first rule that matches a session, or nil. nearMiss describes an earlier rule that fails only because
// the session names its user by the other key, unless the matching rule is for that key.
func ruleFor(rules []rule, tenant string, st *txn.Snapshot, metadata subject.Resolved) (_ *rule, nearMiss string) {
	sameKey := func(key string) string { return key }
	for i, r := range rules {
		if r.tenant != "" && r.tenant != tenant {
			continue
		}
		if r.matches(st, metadata, sameKey) {
			if r.userKey() != "" {
				nearMiss = ""
			}
			return &rules[i], nearMiss
		}
		if key := r.userKey(); nearMiss == "" && key != "" && r.matches(st, metadata, otherUserKey) {
			nearMiss = fmt.Sprintf("rule %d needs the metadata %q, and misses sessions that have %q instead: add a rule with that key",
				i+1, key, otherUserKey(key))
		}
	}
	return nil, nearMiss
}

// matches reports whether metadata has what the rule needs, under the keys that rename returns.
func (r rule) matches(st *txn.Snapshot, metadata subject.Resolved, rename func(string) string) bool {
	for _, element := range r.namespace {
		if key, ok := placeholder(element); ok && metadata[rename(key)] == "" {
			return false
		}
	}
	wanted := map[string]string{}
	for key, value := range r.metadata {
		wanted[rename(key)] = value
	}
	return st.NewLookup().Has(metadata, wanted)
}

// userKey returns the key of a user that the rule names, or "".
func (r rule) userKey() string {
	for _, key := range subject.UserKeys() {
		if r.metadata[key] != "" || slices.Contains(r.namespace, "{"+key+"}") {
			return key
		}
	}
	return ""
}

// otherUserKey swaps the two keys of a user, and keeps any other.
func otherUserKey(key string) string {
	keys := subject.UserKeys()
	if i := slices.Index(keys, key); i >= 0 {
		return keys[1-i]
	}
	return key
}

// checkUserIsSet refuses a session whose user is an unset variable, because all such visitors would share their facts. A
// second key that names a real user suffices, unless the namespace has the first.
func checkUserIsSet(metadata subject.Resolved, template []string) error {
	for _, key := range subject.UserKeys() {
		other := metadata[otherUserKey(key)]
		hasRealUser := other != "" && !subject.IsUnset(other) && !slices.Contains(template, "{"+key+"}")
		if subject.IsUnset(metadata[key]) && !hasRealUser {
			return graph.Invalidf("session_id", "names a session whose %s is %q, which stands for an unset variable: "+
				"send the user's id, or leave the entry out", key, metadata[key])
		}
	}
	return nil
}

// checkOneUser refuses a session that has several values for a placeholder. The metadata of a session keeps only the
// first value, and a message does not name its user, so facts would be filed under the wrong user.
func (r *run) checkOneUser(st *txn.Snapshot, s *session) error {
	for i, element := range r.template {
		if key, ok := placeholder(element); ok && st.Digester().HasSeveral(s.metadata, s.digests, key) {
			return graph.Invalidf(fmt.Sprintf("namespace[%d]", i), "names the metadata %q, of which the session has several values, "+
				"so facts could be filed under the wrong one: record each in a session of its own, or name a shared namespace", key)
		}
	}
	for _, key := range subject.UserKeys() {
		if st.Digester().HasSeveral(s.metadata, s.digests, key) {
			r.warn(fmt.Sprintf("the session has several values of %q, and all its facts get the first in their metadata", key))
		}
	}
	return nil
}

// fillNamespace replaces the placeholders of a namespace with the session's metadata. Different values may be masked
// alike, so a masked value is replaced by the digest of its original. So is a value from before masking was enabled.
func fillNamespace(t *txn.Txn, st *txn.Snapshot, s *session, template []string) (namespace []string, err error) {
	for i, element := range template {
		field := fmt.Sprintf("namespace[%d]", i)
		key, isPlaceholder := placeholder(element)
		digest, masked := "", false
		if isPlaceholder {
			element, digest, masked = subject.Split(s.metadata[key])
		}
		screened := element
		refusal, err := t.ScreenText(&pb.Node{Id: s.Id, SessionId: s.Id}, "namespace", &screened)
		changed := refusal != nil || screened != element
		switch {
		case err != nil:
			return nil, err
		case element == "" && s.metadata[otherUserKey(key)] != "":
			return nil, graph.Invalidf(field, "names the metadata %q, which the session lacks: write {%s}", key, otherUserKey(key))
		case element == "":
			return nil, graph.Invalidf(field, "names the metadata %q, which the session lacks", key)
		case digest != "":
			element = pseudonym(digest)
		case masked && !mask.IsToken(element):
			return nil, graph.Invalidf(field, "names the metadata %q, which is masked and whose original is unknown, as after an import", key)
		case changed && !isPlaceholder:
			return nil, graph.Invalidf(field, "would be changed by a plugin: use a placeholder such as {user} for personal data")
		case changed:
			element = pseudonym(st.Digester().Digest(key, element))
		}
		namespace = append(namespace, element)
	}
	return namespace, graph.CheckMemoryKey("namespace", namespace, "")
}

// pseudonym spells the end of a subject digest in letters, because a redactor could take digits for a phone number.
// Namespaces are stored, so it must not change.
func pseudonym(digest string) string {
	name := []byte("masked-")
	for _, b := range []byte(digest[len(digest)-12:]) {
		name = append(name, 'a'+b>>4, 'a'+b&15)
	}
	return string(name)
}
