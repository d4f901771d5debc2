package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Limits of a tree. Nodes beyond them are reported and skipped.
const (
	MaxTreeDepth    = 1000
	maxTreeBranches = 100_000
)

// A Branch is a node in a tree of nested JSON objects.
type Branch struct {
	// Where is its path from the root, as indexes among siblings: "0.2.1".
	Where string
	// Fields are its members, without the children.
	Fields Fields
	Below  []*Branch
}

// ReadTree reads the object raw and its descendants; each object lists its children under key. It makes one pass over the
// text, however deep the tree is. A child that is not an object is reported.
func ReadTree(raw json.RawMessage, key string, problem func(where, format string, args ...any)) (*Branch, error) {
	t := &treeReader{in: json.NewDecoder(bytes.NewReader(raw)), key: key, left: maxTreeBranches, problem: problem}
	if first, err := t.in.Token(); err != nil || first != json.Delim('{') {
		return nil, ErrNoObject
	}
	return t.branch("0", 1)
}

type treeReader struct {
	in      *json.Decoder
	key     string
	left    int // branches that may still be read
	problem func(where, format string, args ...any)
}

// branch reads what follows an opening brace up to the closing one.
func (t *treeReader) branch(where string, depth int) (*Branch, error) {
	t.left--
	b := &Branch{Where: where, Fields: make(Fields)}
	for t.in.More() {
		key, err := t.in.Token()
		if err != nil {
			return nil, err
		}
		if key == t.key {
			err = t.below(b, depth)
		} else {
			var raw json.RawMessage
			err = t.in.Decode(&raw)
			b.Fields[key.(string)] = raw
		}
		if err != nil {
			return nil, err
		}
	}
	_, err := t.in.Token()
	return b, err
}

// below reads the list of b's children.
func (t *treeReader) below(b *Branch, depth int) error {
	opening, err := t.in.Token()
	if err != nil || opening == nil {
		return err
	}
	if opening != json.Delim('[') {
		t.problem(b.Where, "%s is no list", t.key)
		return t.skip(opening)
	}
	for i := 0; t.in.More(); i++ {
		where := fmt.Sprintf("%s.%d", b.Where, i)
		first, err := t.in.Token()
		if err != nil {
			return err
		}
		if reason := t.refuses(first, depth); reason != "" {
			t.problem(where, "%s; what hangs below is left out", reason)
			if err := t.skip(first); err != nil {
				return err
			}
			continue
		}
		one, err := t.branch(where, depth+1)
		if err != nil {
			return err
		}
		b.Below = append(b.Below, one)
	}
	_, err = t.in.Token()
	return err
}

func (t *treeReader) refuses(first json.Token, depth int) string {
	switch {
	case first != json.Delim('{'):
		return ErrNoObject.Error()
	case depth >= MaxTreeDepth:
		return fmt.Sprintf("the tree is more than %d deep", MaxTreeDepth)
	case t.left <= 0:
		return fmt.Sprintf("the tree has more than %d nodes", maxTreeBranches)
	}
	return ""
}

// skip consumes the rest of the value that begins with the token first.
func (t *treeReader) skip(first json.Token) error {
	for depth, token := 0, first; ; {
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if depth == 0 {
			return nil
		}
		var err error
		token, err = t.in.Token()
		if err != nil {
			return err
		}
	}
}

// Size counts a branch and its descendants.
func (b *Branch) Size() int {
	n := 1
	for _, one := range b.Below {
		n += one.Size()
	}
	return n
}
