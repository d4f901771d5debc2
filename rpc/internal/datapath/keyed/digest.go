// Package keyed computes the keyed digests by which recording recognizes messages, session keys and reports without
// storing their text. It does no I/O.
//
// The digests are stored. Changing how one is computed makes later calls miss what was stored before.
package keyed

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"hash"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Digester computes keyed digests. It is not safe for concurrent use.
type Digester struct {
	// Secret is the key of the digests.
	Secret []byte
	mac    hash.Hash
	buf    []byte
}

// SecretOf returns a tenant's secret for the digests of calls.
func SecretOf(tenant subject.Digester) []byte { return tenant.Sum("calls") }

// New returns a digester for the result of [SecretOf].
func New(key []byte) *Digester { return &Digester{Secret: key, mac: hmac.New(sha256.New, key)} }

// Sum returns the keyed digest of a list of strings. It is for anything that a plugin may mask or a user delete.
func (d *Digester) Sum(fields ...string) []byte {
	d.buf = stored.AppendFields(d.buf[:0], fields)
	d.mac.Reset()
	d.mac.Write(d.buf)
	return d.mac.Sum(nil)[:graph.LookupKeyBytes]
}

// Chain returns the keyed digest of an earlier one and more data.
func (d *Digester) Chain(label string, earlier, data []byte) []byte {
	d.buf = stored.AppendFields(d.buf[:0], []string{label, string(earlier)})
	d.mac.Reset()
	d.mac.Write(d.buf)
	d.mac.Write(data)
	return d.mac.Sum(nil)[:graph.LookupKeyBytes]
}

// AppendSum is sum for a label and digests, and appends the result to b. It allocates nothing for each digest.
func (d *Digester) AppendSum(b []byte, label string, digests ...[]byte) []byte {
	d.buf = stored.AppendFields(slices.Grow(d.buf[:0], len(digests)*(graph.LookupKeyBytes+1)), []string{label})
	for _, digest := range digests {
		d.buf = append(binary.AppendUvarint(d.buf, uint64(len(digest))), digest...)
	}
	d.mac.Reset()
	d.mac.Write(d.buf)
	d.buf = d.mac.Sum(d.buf[:0])
	return append(b, d.buf[:graph.LookupKeyBytes]...)
}

// Input returns the digest of an input from those of its messages.
func (d *Digester) Input(digests [][]byte) []byte { return d.AppendSum(nil, "input", digests...)[:8] }

// KeyID identifies the key.
func (d *Digester) KeyID() []byte { return d.Sum("key id")[:8] }

// Message returns the digest by which a message is recognized when it is sent again.
func (d *Digester) Message(m message.Message) []byte {
	if m.Screened != nil && m.Screened.Digest != nil {
		return m.Screened.Digest
	}
	fields := []string{"message", string(m.Role), m.ToolCallID}
	if m.Role.IsPrompt() && m.Role != ToolsRole && m.Role != ParametersRole { // the second release stored these as the user's
		fields[1] = string(message.User)
	}
	if m.Role == message.Assistant {
		return d.Sum(append(fields, replyFields(m)...)...)
	}
	if m.Role != message.Tool {
		fields = append(fields, m.Name)
	}
	for _, p := range m.Parts {
		fields = append(fields, string(p.Kind), p.Text, p.Data, p.URL, p.FileID)
	}
	if m.Turn != "" {
		fields = append(fields, m.Turn)
	}
	return d.Sum(fields...)
}

// replyFields returns what survives of an output when a client puts it into the history: its text, however it is split
// and trimmed, and its tool calls, however their arguments are formatted.
func replyFields(m message.Message) []string {
	var texts, others []string
	for _, p := range m.Parts {
		switch p.Kind {
		case message.Text, message.Refusal:
			texts = append(texts, p.Text)
		case message.Reasoning:
		default:
			others = append(others, string(p.Kind), p.Text, p.Data, p.URL, p.FileID)
		}
	}
	fields := []string{strings.TrimSpace(strings.Join(texts, ""))}
	if fields[0] == "" && len(m.ToolCalls) == 0 {
		return append(fields, others...)
	}
	for _, c := range m.ToolCalls {
		fields = append(fields, c.ID, c.Name, CanonicalArguments(c.Arguments))
	}
	return fields
}

// CanonicalArguments rounds large integers, as a JavaScript client does when it resends them.
func CanonicalArguments(text string) string {
	var v any
	if text == "" {
		return "{}"
	}
	if json.Unmarshal([]byte(text), &v) != nil {
		return text
	}
	return message.JSONText(v)
}

// The roles of the messages that hold a call's tool definitions and parameters.
const (
	ToolsRole      message.Role = "tools"
	ParametersRole message.Role = "parameters"
)

// SessionKeys returns the lookup keys of a session_key: a keyed one, and a plain one that only a session whose metadata
// has the key unmasked may carry.
func (d *Digester) SessionKeys(key string) [][]byte {
	if key == "" {
		return nil
	}
	return [][]byte{d.Sum("session", key), stored.PlainKey("session", key)}
}
