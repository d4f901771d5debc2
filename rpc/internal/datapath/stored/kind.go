// Package stored describes stored records: the table of their kinds, typed accessors, and whole texts with their chunks.
//
// Plugins, erasure, export, search and audit take what they know of a kind from the table, so a new kind is one row. The
// package only reads and builds nodes; it knows nothing of the log, of plugins or of transports.
package stored

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Kind is a row of the table of record kinds.
type Kind struct {
	Type      pb.NodeType
	Owner     Owner
	Subjects  Subjects
	Screening Screening
	// CopiedToCalls is true if the trace and the calls in a record's origin were given the texts of its sources.
	CopiedToCalls bool
	// Text, Identifiers and Opaque classify every string and bytes field, by its path from pb.Node. Text is what users
	// wrote, which plugins must see. Identifiers are ids and fixed words. Opaque is digests, and data that the server
	// cannot read.
	Text, Identifiers, Opaque []string
	// Searched lists the texts that search indexes, in the order in which it looks for a snippet. A change needs a new
	// format version of the search index.
	Searched []NamedText
	// SearchedOnRequest keeps the kind out of a search that does not name its type.
	SearchedOnRequest bool
}

// A NamedText is the path of a text, and the name under which a search hit reports it.
type NamedText struct{ Name, Path string }

// An Owner specifies what a record is deleted, archived and exported with.
type Owner int

// The owners.
const (
	// Session records are members of one session.
	Session Owner = iota + 1
	// Shared records belong to the tenant. An export of some sessions has those that their edges reach.
	Shared
	// Standalone records belong to the tenant and have no edges. An export selects them by their own subjects.
	Standalone
	// Trace records wait for the rest of a trace. They expire, are deleted with a session of the trace, and are not exported.
	Trace
	// Server records are the server's own bookkeeping for a tenant. They are not exported.
	Server
)

// Subjects says how an erasure finds the people that a record is about.
type Subjects int

// The ways to find subjects.
const (
	// NoSubjects: only the deletion of its tenant erases the record.
	NoSubjects Subjects = iota + 1
	// OfSession: the subjects are the metadata entries of the owning session, as they were sent.
	OfSession
	// OwnAndSources: the subjects are the record's own metadata entries, and those of what it was derived from.
	OwnAndSources
)

// Screening specifies how a record is presented to plugins.
type Screening int

// The ways to show a record to plugins.
const (
	// Direct: plugins know the type, and get the node without its recording.
	Direct Screening = iota + 1
	// EachText: plugins get each text as the content of a prompt.
	EachText
	// AsMemory: plugins get one prompt, whose custom metadata has the record's metadata and address.
	AsMemory
	// Whole: the record is a piece of a text or of a trace, which plugins saw before it was cut up.
	Whole
	// Unreadable: the record holds users' data in a format that plugins cannot read.
	Unreadable
)

// Kinds returns the table. Callers must not modify it.
func Kinds() []*Kind { return kinds }

// KindOf returns the row of a node type. A type without one gets the zero Kind.
func KindOf(t pb.NodeType) *Kind {
	for _, k := range kinds {
		if k.Type == t {
			return k
		}
	}
	return &Kind{}
}

// TypesOf returns the node types that have one of the owners, in the order of the table.
func TypesOf(owners ...Owner) (types []pb.NodeType) {
	for _, k := range kinds {
		if slices.Contains(owners, k.Owner) {
			types = append(types, k.Type)
		}
	}
	return types
}

// Value returns the string at a path, or "". The element after a map field is a key.
func Value(n *pb.Node, path string) string {
	m := n.ProtoReflect()
	for {
		name, rest, _ := strings.Cut(path, ".")
		f := m.Descriptor().Fields().ByName(protoreflect.Name(name))
		switch {
		case !m.Has(f):
			return ""
		case f.IsMap():
			text, _ := m.Get(f).Map().Get(protoreflect.ValueOfString(rest).MapKey()).Interface().(string)
			return text
		case rest == "":
			return m.Get(f).String()
		}
		m = m.Get(f).Message()
		path = rest
	}
}

// EditValues calls edit for each string at a path, also in lists and as the keys and values of maps, and stores what it leaves.
// It stops at the first error.
func EditValues(n *pb.Node, path string, edit func(*string) error) error {
	return editValues(n.ProtoReflect(), path, edit)
}

func editValues(m protoreflect.Message, path string, edit func(*string) error) (err error) {
	name, rest, _ := strings.Cut(path, ".")
	f := m.Descriptor().Fields().ByName(protoreflect.Name(name))
	edited := func(v protoreflect.Value) protoreflect.Value {
		if rest != "" {
			err = editValues(v.Message(), rest, edit)
			return v
		}
		text := v.String()
		err = edit(&text)
		return protoreflect.ValueOfString(text)
	}
	switch {
	case !m.Has(f):
	case f.IsMap():
		return editMap(m.Mutable(f).Map(), edit)
	case f.IsList():
		values := m.Mutable(f).List()
		for i := 0; i < values.Len() && err == nil; i++ {
			values.Set(i, edited(values.Get(i)))
		}
	default:
		m.Set(f, edited(m.Get(f)))
	}
	return err
}

// editMap edits the keys and the values of a map of strings. Keys that become equal are numbered.
func editMap(m protoreflect.Map, edit func(*string) error) error {
	mapKey := func(key string) protoreflect.MapKey { return protoreflect.ValueOfString(key).MapKey() }
	entries := map[string]string{}
	m.Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
		entries[key.String()] = v.String()
		return true
	})
	repeats := map[string]int{}
	for _, sent := range slices.Sorted(maps.Keys(entries)) {
		key := sent
		value := entries[sent]
		if err := cmp.Or(edit(&key), edit(&value)); err != nil {
			return err
		}
		m.Clear(mapKey(sent))
		for base := key; m.Has(mapKey(key)); {
			repeats[base]++
			key = fmt.Sprintf("%s #%d", base, repeats[base]+1)
		}
		m.Set(mapKey(key), protoreflect.ValueOfString(value))
	}
	return nil
}
