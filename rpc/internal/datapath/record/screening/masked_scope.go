package screening

// This file removes the copies of a session key or a user from spans and their calls. A plugin may mask those only as
// session metadata.

import (
	"maps"
	"regexp"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// maskedID replaces such a copy inside another value.
const maskedID = "[masked]"

// maskedScope returns the session key and the user, each only if the session does not store it as it was sent.
func maskedScope(d *txn.Draft, session *txn.Session, sessionKey, user string) (ids []string) {
	if !d.Txn.HasPlugins() {
		return nil
	}
	metadata := d.Node(session.ID).GetSession().GetMetadata()
	if sessionKey != "" && metadata[recorded.SessionKeyMetadata] != sessionKey {
		ids = append(ids, sessionKey)
	}
	if user != "" && metadata[recorded.UserMetadata] != user {
		ids = append(ids, user)
	}
	return ids
}

// HideMaskedScope removes the attributes that are a masked id.
func HideMaskedScope(d *txn.Draft, session *txn.Session, kept *pb.StoredSpan, s *request.Span) {
	for _, id := range maskedScope(d, session, s.SessionKey, s.User) {
		maps.DeleteFunc(kept.Attributes, func(_, value string) bool { return value == id })
	}
}

// HideNestedScope replaces the masked ids that plugins left inside the attributes and the input of a span.
func HideNestedScope(d *txn.Draft, session *txn.Session, kept *pb.StoredSpan, s *request.Span) {
	for _, id := range maskedScope(d, session, s.SessionKey, s.User) {
		kept.Input = hideID(kept.Input, id)
		for key, value := range kept.Attributes {
			kept.Attributes[key] = hideID(value, id)
		}
	}
}

// HideScopeOfCall replaces the masked ids in the metadata and the parameters of a span's call.
func HideScopeOfCall(d *txn.Draft, session *txn.Session, c *request.Prepared) {
	if c.SpanID == "" || c.SharedSpan {
		return
	}
	for _, id := range maskedScope(d, session, c.SessionKey, c.SessionMetadata[recorded.UserMetadata]) {
		hidden := *c.Call // the report may be planned again
		hidden.Metadata = maps.Clone(c.Metadata)
		hidden.Parameters = maps.Clone(c.Parameters)
		for key, value := range hidden.Metadata {
			hidden.Metadata[key] = hideID(value, id)
		}
		maps.DeleteFunc(hidden.Parameters, func(_ string, v any) bool {
			text := message.JSONText(v)
			return v == id || text != id && hideID(text, id) != text
		})
		c.Call = &hidden
	}
}

// hideID replaces a text that is an id, the quoted id in JSON or a Python literal, and a member "…id" that has it as a number.
func hideID(text, id string) string {
	if text == id {
		return maskedID
	}
	const quoted = `"` + maskedID + `"`
	text = strings.ReplaceAll(text, string(rawjson.TextJSON(id)), quoted)
	text = strings.ReplaceAll(text, strconv.QuoteToASCII(id), quoted)
	if !strings.Contains(text, id) {
		return text
	}
	text = strings.NewReplacer(`'`+id+`'`, `'`+maskedID+`'`, `\"`+id+`\"`, `\"`+maskedID+`\"`).Replace(text)
	return numericID.ReplaceAllStringFunc(text, func(member string) string {
		if parts := numericID.FindStringSubmatch(member); parts[2] == id {
			return parts[1] + quoted
		}
		return member
	})
}

var numericID = regexp.MustCompile(`(?i)((?:id|user)["']: ?)([\d.e]+)`)
