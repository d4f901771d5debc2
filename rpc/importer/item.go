package importer

import (
	"encoding/json"
	"errors"
	"io"
	"iter"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// An item is what a format reads at a time.
type item struct {
	// where is the position in the file, for people ("line 3"); empty for a whole file.
	where string
	// raw is the value's bytes in the file. It is valid JSON and valid UTF-8.
	raw json.RawMessage
	// fields are its members when it is an object, else nil.
	fields jsonvalue.Fields
	// list are its elements when it is an array, and the standalone messages; else nil.
	list []json.RawMessage

	// next returns the next value of a unitFile; io.EOF after the last one. Values that cannot be read are reported and
	// left out.
	next func() (*item, error)
	// text is the whole file of a unitText or unitStream, without a byte order mark.
	text io.Reader
	// start is where the value begins if it is a whole line, else zero.
	start lineOffset
	// source is the file.
	source inputFile

	// shapeCache belongs to the shape reader, which is asked about the same item once for each dialect.
	shapeCache any
}

// values yields the remaining values of a unitFile. An error is the last pair.
func (it *item) values() iter.Seq2[*item, error] {
	return func(yield func(*item, error) bool) {
		for {
			value, err := it.next()
			if errors.Is(err, io.EOF) || !yield(value, err) || err != nil {
				return
			}
		}
	}
}

// newItem takes a JSON value apart as far as formats need it to recognise it.
func newItem(raw json.RawMessage, where string, source inputFile) (*item, error) {
	it := &item{where: where, raw: raw, source: source}
	it.list = jsonvalue.Elements(raw)
	if raw[0] == '{' {
		var err error
		it.fields, err = jsonvalue.ParseFields(raw)
		return it, err
	}
	return it, nil
}

// child returns a value inside an item.
func (it *item) child(raw json.RawMessage, name string) *item {
	inner, _ := newItem(jsonvalue.Embedded(raw), strings.Trim(it.where+", "+name, ", "), it.source) // raw is a part of valid JSON
	return inner
}

// A lineOffset is a place between records: the bytes of decoded text and the line breaks before it.
type lineOffset struct {
	bytes int64
	lines int
}
