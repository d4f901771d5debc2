package sdk

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// A message between a module and its host is a list of entries. Each has a kind (1 byte), the lengths of its name and
// value (4 bytes each, little endian), the name and the value. The format needs no library in any language. Readers
// skip unknown kinds.
const (
	// Entries of a call. The attributes are hook, tenant, caller, node, type, id and session.
	entryAttribute = 1
	entryMetadata  = 2
	entryField     = 3
	entryFixed     = 4
	entryRecord    = 5
	// Entries of a reply. An empty reply accepts the call unchanged.
	entryRefusal = 16 // the name is the field, the value the reason
	entryFailure = 17 // the value is the error message
	entrySet     = 18
	entryRemove  = 19
	entryReplace = 20
)

const entryHeaderBytes = 9

func appendEntry[V string | []byte](b []byte, kind byte, name string, value V) []byte {
	b = append(b, kind)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(name)))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(value)))
	return append(append(b, name...), value...)
}

func eachEntry(s string, yield func(kind byte, name, value string) error) error {
	for len(s) > 0 {
		if len(s) < entryHeaderBytes {
			return fmt.Errorf("%d bytes behind the last entry", len(s))
		}
		head := []byte(s[:entryHeaderBytes])
		name, value := uint64(binary.LittleEndian.Uint32(head[1:])), uint64(binary.LittleEndian.Uint32(head[5:]))
		if name+value > uint64(len(s)-entryHeaderBytes) {
			return fmt.Errorf("an entry of %d bytes where %d are left", name+value, len(s)-entryHeaderBytes)
		}
		s = s[entryHeaderBytes:]
		if err := yield(head[0], s[:name], s[name:name+value]); err != nil {
			return err
		}
		s = s[name+value:]
	}
	return nil
}

// AppendCall appends the encoding of a call to b.
func AppendCall(b []byte, c *Call) []byte {
	for _, a := range [...]Field{
		{Name: "hook", Value: string(c.Hook)}, {Name: "tenant", Value: c.Tenant}, {Name: "caller", Value: c.Caller}, {Name: "node", Value: c.Node},
		{Name: "type", Value: c.Type}, {Name: "id", Value: c.ID}, {Name: "session", Value: c.Session},
	} {
		if a.Value != "" {
			b = appendEntry(b, entryAttribute, a.Name, a.Value)
		}
	}
	for _, m := range c.Metadata {
		b = appendEntry(b, entryMetadata, m.Name, m.Value)
	}
	for _, f := range c.Fields {
		kind := byte(entryField)
		if f.Fixed {
			kind = entryFixed
		}
		b = appendEntry(b, kind, f.Name, f.Value)
	}
	if c.Record != nil {
		b = appendEntry(b, entryRecord, "", c.Record)
	}
	return b
}

// DecodeCall is the reverse of [AppendCall].
func DecodeCall(b []byte) (*Call, error) {
	c := &Call{}
	if err := c.Decode(b); err != nil {
		return nil, err
	}
	return c, nil
}

// Decode overwrites c with a call that [AppendCall] encoded. It reuses c's slices.
func (c *Call) Decode(b []byte) error {
	*c = Call{Metadata: c.Metadata[:0], Fields: c.Fields[:0], changes: c.changes[:0]}
	err := eachEntry(string(b), func(kind byte, name, value string) error {
		switch kind {
		case entryAttribute:
			c.attribute(name, value)
		case entryMetadata:
			c.Metadata = append(c.Metadata, Field{Name: name, Value: value})
		case entryField, entryFixed:
			c.Fields = append(c.Fields, Field{Name: name, Value: value, Fixed: kind == entryFixed})
		case entryRecord:
			c.Record = []byte(value)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("call: %w", err)
	}
	return nil
}

func (c *Call) attribute(name, value string) {
	switch name {
	case "hook":
		c.Hook = Hook(value)
	case "tenant":
		c.Tenant = value
	case "caller":
		c.Caller = value
	case "node":
		c.Node = value
	case "type":
		c.Type = value
	case "id":
		c.ID = value
	case "session":
		c.Session = value
	}
}

// AppendReply appends the encoding of a hook's result to b: err if it is not nil, and otherwise the changes to c.
func AppendReply(b []byte, c *Call, err error) []byte {
	var refusal *Refusal
	switch {
	case errors.As(err, &refusal):
		return appendEntry(b, entryRefusal, refusal.Field, refusal.Reason)
	case err != nil:
		return appendEntry(b, entryFailure, "", err.Error())
	}
	for _, change := range c.changes {
		kind := byte(entrySet)
		switch {
		case change.Removed:
			kind = entryRemove
		case change.Name == "":
			kind = entryReplace
		}
		b = appendEntry(b, kind, change.Name, change.Value)
	}
	return b
}

// MaxChanges limits the changes in one reply, because each costs the host a field lookup.
const MaxChanges = 4096

// ErrMalformed is wrapped by the error for a reply that cannot be decoded or exceeds [MaxChanges].
var ErrMalformed = errors.New("malformed reply")

// ReadReply applies the changes in a reply to c, and returns the hook's refusal or failure, if any.
func ReadReply(b []byte, c *Call) error {
	var hookErr error
	changes := 0
	err := eachEntry(string(b), func(kind byte, name, value string) error {
		changes++
		if changes > MaxChanges {
			return fmt.Errorf("more than %d entries", MaxChanges)
		}
		switch kind {
		case entryRefusal:
			hookErr = &Refusal{Field: name, Reason: value}
		case entryFailure:
			hookErr = errors.New(value)
		case entrySet, entryRemove:
			if name == "" {
				return errors.New("a change of a field without a name")
			}
			if kind == entrySet {
				c.Set(name, value)
			} else {
				c.Remove(name)
			}
		case entryReplace:
			c.Replace([]byte(value))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return hookErr
}
