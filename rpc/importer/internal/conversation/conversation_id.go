package conversation

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// conversationIDs are the names, in lower case and without separators, of a member that says which conversation a row
// belongs to. The earlier name takes precedence.
var conversationIDs = []string{"conversationid", "convid", "convoid", "threadid", "chatid", "dialogid", "dialogueid", "sessionid", "sessionkey", "conversationuuid",
	"conversation", "thread", "chat", "session", "dialog", "ticketid"}

// IDIn returns the id of the conversation that a row names, or "".
func IDIn(f jsonvalue.Fields) string {
	best, id := len(conversationIDs), ""
	for key, raw := range f {
		isScalar := raw[0] != '{' && raw[0] != '['
		mayNameID := len(key) >= 4 && len(key) <= 24 && strings.ContainsRune("cCtTdDsS", rune(key[0]))
		if !isScalar || !mayNameID || !f.Filled(key) {
			continue
		}
		at := slices.Index(conversationIDs, jsonvalue.PlainKey(key))
		winsTie := at == best && f.Value(key) < id
		if at >= 0 && (at < best || winsTie) {
			best, id = at, f.Value(key)
		}
	}
	for _, key := range []string{"conversation", "thread", "chat", "session"} {
		id = cmp.Or(id, f.Object(key).FirstValue("id", "uuid"))
	}
	if inner := f.EmbeddedObject("metadata"); id == "" && inner != nil {
		id = IDIn(inner.Without("metadata"))
	}
	if id == "" {
		return nestedConversationID(f, 0)
	}
	return id
}

// payloadKeys are members with what a user, a model or a tool wrote. An id inside them is content, not the id of the
// conversation.
var payloadKeys = []string{"content", "parts", "text", "value", "args", "arguments", "input", "output", "result", "artifact", "function", "function_call", "action"}

// nestedConversationID finds the id in an object of a row, as in context.conversationId, or in a column with such a path for
// a name. In those places, only names that end in "id" count.
func nestedConversationID(f jsonvalue.Fields, depth int) string {
	var below []string
	best := slices.Index(conversationIDs, "sessionid") + 1
	id := ""
	for key, raw := range f {
		if strings.HasPrefix(key, "parent") || !f.Filled(key) || raw[0] == '[' {
			continue
		}
		if raw[0] == '{' {
			if depth < MaxEnvelopes-1 && !slices.Contains(payloadKeys, key) && !strings.HasPrefix(key, "tool") {
				below = append(below, key)
			}
		} else if depth > 0 || strings.Contains(key, ".") {
			path := strings.Split(key, ".")
			for _, name := range []string{path[len(path)-1], strings.Join(path[max(0, len(path)-2):], "")} {
				at := slices.Index(conversationIDs, jsonvalue.PlainKey(name))
				winsTie := at == best && id != "" && f.Value(key) < id
				if at >= 0 && (at < best || winsTie) {
					best, id = at, f.Value(key)
				}
			}
		}
	}
	slices.Sort(below)
	for _, key := range below {
		if id == "" {
			id = nestedConversationID(f.Object(key), depth+1)
		}
	}
	return id
}
