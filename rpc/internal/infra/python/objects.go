package python

// This file reads the printed form of dataclasses, Pydantic models and enums.

import (
	"encoding/json"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// ParseObjects is [ParseRepr] for a value that may contain objects. Name(_a=1) becomes {"a":1,"type":"Name"}, unless it
// has its own type, and the member of an enum becomes its value. Anything else in angle brackets, such as a function,
// becomes {"type":"object","value":TEXT}.
func ParseObjects(text string) (json.RawMessage, bool) {
	p := &python{text: text, printed: true, objects: true}
	raw, err := p.value(0)
	return raw, err == nil && p.next() == 0
}

// fields takes the named fields of an instance of a class, and the closing parenthesis.
func (p *python) fields(class string, depth int) (json.RawMessage, error) {
	fields := map[string]json.RawMessage{"type": rawjson.TextJSON(class)}
	for !p.take(')') {
		name, ok := p.argumentName()
		if !ok {
			return nil, errNoLiteral
		}
		value, err := p.value(depth + 1)
		if err != nil || !p.take(',') && p.next() != ')' {
			return nil, errNoLiteral
		}
		fields[strings.TrimLeft(name, "_")] = value
	}
	return json.Marshal(fields)
}

var (
	enumStart    = regexp.MustCompile(`^<\w+\.\w+: `)
	opaqueObject = regexp.MustCompile(`^<([^<>]|<[^<>]*>)*>`)
)

// maxAngledBytes bounds the name of an enum's member, and the text of an opaque object.
const maxAngledBytes = 512

// angled takes a value in angle brackets.
func (p *python) angled(depth int) (json.RawMessage, error) {
	head := p.text[:min(len(p.text), maxAngledBytes)]
	if start := enumStart.FindString(head); start != "" {
		p.text = p.text[len(start):]
		value, err := p.value(depth + 1)
		if err != nil || !p.take('>') {
			return nil, errNoLiteral
		}
		return value, nil
	}
	text := opaqueObject.FindString(head)
	if text == "" {
		return nil, errNoLiteral
	}
	p.text = p.text[len(text):]
	return json.Marshal(map[string]string{"type": "object", "value": text})
}
