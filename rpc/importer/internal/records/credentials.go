package records

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Credentials masks the columns and members of a file that look like credentials, and collects their names for its notes.
type Credentials struct{ masked, stored nameList }

// maxListedNames bounds the names in a note.
const maxListedNames = 50

// A nameList has distinct quoted names. The one after maxListedNames stands for all others.
type nameList []string

func (l *nameList) add(name string) {
	quoted := strconv.Quote(CutLong(name))
	if len(*l) <= maxListedNames && !slices.Contains(*l, quoted) {
		*l = append(*l, quoted)
	}
}

func (l nameList) String() string {
	names := slices.Sorted(slices.Values(l))
	if len(names) > maxListedNames {
		names[maxListedNames] = "and others"
	}
	return strings.Join(names, ", ")
}

// AddDropped remembers that a member was left out as a credential.
func (c *Credentials) AddDropped(name string) { c.masked.add(name) }

// MaskSetting masks the credentials in a member of f, as in a request's setting of that name.
func (c *Credentials) MaskSetting(f jsonvalue.Fields, name string) {
	text, isText := maskableText(f, name)
	masked := message.MaskCredentials(text, message.InSettings.Below(name))
	if masked == text {
		return
	}
	c.masked.add(name)
	f[name] = json.RawMessage(masked)
	if isText {
		f[name] = jsonvalue.Quote(masked)
	}
}

// MaskData masks the members of an application's own record whose names can only be those of a credential.
func (c *Credentials) MaskData(f jsonvalue.Fields) {
	for name := range f {
		if message.IsCredentialInData(name) || message.IsCustomCredentialHeader(name) {
			c.MaskSetting(f, name)
		}
	}
}

// MaskMetadata is MaskData for the object under "metadata" in f, and for the objects in that.
func (c *Credentials) MaskMetadata(f jsonvalue.Fields) { c.maskObject(f, "metadata", maxDepth) }

// maskObject masks some levels of a member that is an object, or a text that holds one. An object without a credential
// keeps its bytes.
func (c *Credentials) maskObject(f jsonvalue.Fields, name string, levels int) {
	members := f.EmbeddedObject(name)
	if len(members) == 0 || levels == 0 {
		return
	}
	before := members.Encode()
	c.MaskData(members)
	for inner := range members {
		c.maskObject(members, inner, levels-1)
	}
	masked := members.Encode()
	if bytes.Equal(masked, before) {
		return
	}
	if _, isText := f.Text(name); isText {
		masked = jsonvalue.Quote(string(masked))
	}
	f[name] = masked
}

// AddStored remembers the members of f that keep a value which MaskSetting would mask. They are stored as values at a place.
func (c *Credentials) AddStored(f jsonvalue.Fields, at message.Place) {
	for name := range f {
		text, _ := maskableText(f, name)
		if message.MaskCredentials(text, message.InSettings.Below(name)) != message.MaskCredentials(text, at.Below(name)) {
			c.stored.add(name)
		}
	}
}

// maskableText returns a member that is a string, or the JSON of an object or a list. It is "" for any other.
func maskableText(f jsonvalue.Fields, name string) (text string, isText bool) {
	if raw := f[name]; len(raw) > 0 && (raw[0] == '{' || raw[0] == '[') {
		return string(raw), false
	}
	return f.Text(name)
}

// Notes returns a note on the masked names and one on the stored names, if there are any.
func (c *Credentials) Notes() (notes []string) {
	const beginning = "values that look like credentials are "
	if c.masked != nil {
		notes = append(notes, beginning+"masked or left out in "+c.masked.String()+
			"; to keep an ordinary column, rename it before its first import")
	}
	if c.stored != nil {
		notes = append(notes, beginning+"stored unmasked in "+c.stored.String()+
			", because they may be your own data; remove a secret before the import")
	}
	return notes
}
