package sdk

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// What a module and its host tell each other: a list of entries, each a kind (1 byte), the lengths of a name and of a value (4 bytes each,
// little endian), the name, the value. Small enough to write by hand in any language. Unknown kinds are passed over.
const (
	// Of a call. Attributes have the names hook, tenant, caller, node, type, id and session.
	entryAttribute = 1
	entryMetadata  = 2
	entryField     = 3
	entryFixed     = 4
	entryRecord    = 5
	// Of a reply; one without entries lets the call pass as it is.
	entryRefusal = 16 // the name is the field, the value the reason
	entryFailure = 17 // the value is what went wrong
	entrySet     = 18
	entryRemove  = 19
	entryReplace = 20
)

const entryHead = 9

func appendEntry[V string | []byte](b []byte, kind byte, name string, value V) []byte {
	b = append(b, kind)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(name)))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(value)))
	return append(append(b, name...), value...)
}

func eachEntry(s string, yield func(kind byte, name, value string) error) error {
	for len(s) > 0 {
		if len(s) < entryHead {
			return fmt.Errorf("%d bytes behind the last entry", len(s))
		}
		head := []byte(s[:entryHead])
		name, value := uint64(binary.LittleEndian.Uint32(head[1:])), uint64(binary.LittleEndian.Uint32(head[5:]))
		if name+value > uint64(len(s)-entryHead) {
			return fmt.Errorf("an entry of %d bytes where %d are left", name+value, len(s)-entryHead)
		}
		s = s[entryHead:]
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

// Decode makes c what [AppendCall] has encoded. It takes the room of the call that c was.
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

// AppendReply appends what a hook made of a call: its changes or, when it did not let the call pass, its error alone.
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

// MaxChanges is how many changes a reply may make. A host looks for the field of each.
const MaxChanges = 4096

// ErrMalformed is the kind of errors about replies that do not decode, or make more than [MaxChanges].
var ErrMalformed = errors.New("malformed reply")

// ReadReply makes the changes of a reply to c, as the hook did, and returns its refusal or failure.
func ReadReply(b []byte, c *Call) error {
	var verdict error
	changes := 0
	err := eachEntry(string(b), func(kind byte, name, value string) error {
		changes++
		if changes > MaxChanges {
			return fmt.Errorf("more than %d entries", MaxChanges)
		}
		switch kind {
		case entryRefusal:
			verdict = &Refusal{Field: name, Reason: value}
		case entryFailure:
			verdict = errors.New(value)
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
	return verdict
}
