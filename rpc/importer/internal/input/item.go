package input

import (
	"encoding/json"
	"errors"
	"io"
	"iter"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// An Item is the unit of input that a format reads.
type Item struct {
	// Where is the position in the file, for people ("line 3"); empty for a whole file.
	Where string
	// Raw is the value's bytes in the file. It is valid JSON and valid UTF-8.
	Raw json.RawMessage
	// Fields are its members when it is an object, else nil. They have the names that Source.Columns gives them.
	Fields jsonvalue.Fields
	// List are its elements when it is an array, and the standalone messages; else nil.
	List []json.RawMessage

	// ConversationID is the name of the value in a history by id. It is not a part of Raw, whose digest finds what
	// earlier releases have stored or erased.
	ConversationID string

	// Total is true if the value is a row of a table that begins with a word such as "Total".
	Total bool

	// Next returns the next value of a whole file; io.EOF after the last one. Values that cannot be read are reported and
	// left out.
	Next func() (*Item, error)
	// Text is the whole file for a format that reads text, without a byte order mark.
	Text io.Reader
	// Start is where the value begins if it is a whole line, else zero.
	Start LineOffset
	// Source is the file.
	Source File

	// ShapeCache belongs to the shape reader, which is asked about the same item once for each dialect.
	ShapeCache any
}

// Values yields the remaining values of a whole file. An error is the last pair.
func (it *Item) Values() iter.Seq2[*Item, error] {
	return func(yield func(*Item, error) bool) {
		for {
			value, err := it.Next()
			if errors.Is(err, io.EOF) || !yield(value, err) || err != nil {
				return
			}
		}
	}
}

// NewItem parses a JSON value as far as formats need to recognize it.
func NewItem(raw json.RawMessage, where string, source File) (*Item, error) {
	it := &Item{Where: where, Raw: raw, Source: source}
	it.List = jsonvalue.Elements(raw)
	if raw[0] == '{' {
		var err error
		it.Fields, err = jsonvalue.ParseFields(raw)
		it.Fields = source.Columns.Rename(it.Fields)
		return it, err
	}
	return it, nil
}

// Child returns a value inside an item.
func (it *Item) Child(raw json.RawMessage, name string) *Item {
	inner, _ := NewItem(jsonvalue.Embedded(raw), strings.Trim(it.Where+", "+name, ", "), it.Source) // raw is a part of valid JSON
	return inner
}

// A LineOffset is a place between records: the bytes of decoded text and the line breaks before it.
type LineOffset struct {
	Bytes int64
	Lines int
}
