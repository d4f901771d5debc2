package sdk

import "iter"

// Types of records.
const (
	TypeSession        = "session"
	TypePrompt         = "prompt"
	TypeResponse       = "response"
	TypeToolInvocation = "tool_invocation"
	TypeAgent          = "agent"
	TypeTemplate       = "template"
	TypeEdge           = "edge"
	TypeQuery          = "query"
)

// A Call is one operation on one record, as a plugin sees it. It is valid until Hook returns.
type Call struct {
	Hook Hook
	// Tenant is the tenant's name. Caller is the peer's address without its port; behind a proxy, it is the proxy's.
	Tenant, Caller string
	// Node is the id of the node that received the call.
	Node string
	// Type is the record's type, such as [TypePrompt]. It is empty for a deletion and before a session is closed, when
	// only ID is known.
	Type string
	// ID identifies the record. Session identifies its session, if the request names one.
	ID, Session string
	// Metadata holds the request's headers, without credentials.
	Metadata []Field
	// Fields holds the record's non-empty fields in API order. In forms other than [FormFields], it holds only values
	// that are not part of the record: a template's `variable_bindings.NAME` and, after a query, `nodes_returned`.
	Fields []Field
	// Record is the whole record when the form is [FormJSON] or [FormProtobuf]: a Session, Node, Edge or QueryRequest.
	Record []byte

	changes []Change
}

// A Field is one value of a record. Its name is its path: `content`, `metadata.custom.team`, `capabilities[0]`.
type Field struct {
	Name, Value string
	// Fixed marks a read-only field: an id, reference, type, number or time. All other fields are editable text.
	Fixed bool
}

// A Change is one edit by a plugin. It sets or removes a field or, if Name is empty, replaces the whole record.
type Change struct {
	Name, Value string
	Removed     bool
}

// Value returns the value of the named field, or "" if the record has no such field.
func (c *Call) Value(name string) string {
	for i := range c.Fields {
		if c.Fields[i].Name == name {
			return c.Fields[i].Value
		}
	}
	return ""
}

// Texts iterates over the names and values of the editable fields. It is safe to call [Call.Set] during iteration.
func (c *Call) Texts() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, f := range c.Fields {
			if !f.Fixed && !yield(f.Name, f.Value) {
				return
			}
		}
	}
}

// Set changes a field, or adds one: a map entry such as `metadata.custom.team`, or a field that was empty. If the
// result fails the server's validation, the plugin has failed.
func (c *Call) Set(name, value string) {
	c.changes = append(c.changes, Change{Name: name, Value: value})
	for i := range c.Fields {
		if c.Fields[i].Name == name {
			c.Fields[i].Value = value
			return
		}
	}
	c.Fields = append(c.Fields, Field{Name: name, Value: value})
}

// Remove clears a field or deletes a map entry.
func (c *Call) Remove(name string) {
	c.changes = append(c.changes, Change{Name: name, Removed: true})
	for i := range c.Fields {
		if c.Fields[i].Name == name {
			c.Fields = append(c.Fields[:i:i], c.Fields[i+1:]...)
			return
		}
	}
}

// Replace replaces the whole record. The new record must use the plugin's [Form].
func (c *Call) Replace(record []byte) {
	c.Record = record
	c.changes = append(c.changes, Change{Value: string(record)})
}

// Changes returns the edits made so far, in order.
func (c *Call) Changes() []Change { return c.changes }
