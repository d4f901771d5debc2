package importer

import (
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// Format names a shape of file.
type Format string

// FormatAuto recognises each file, and each item in it, by its content.
const FormatAuto Format = "auto"

// A format reads one shape of file. Its value has no state: one serves all files. Its row in formatTable
// gives its name and its unit.
type format interface {
	// Claims reports whether the head begins an item of the format. It reads no more than it needs, and keeps
	// nothing.
	Claims(input.Head) input.Claim
	// Read writes the item's records to the record builder. It reports faults in the item as problems and reads
	// on; an error means that the file itself cannot be read any further.
	Read(*input.Item, *records.Builder) error
}

// A unit is what an item of a format is.
type unit int

const (
	// unitValue is one JSON value: a document, an element of an array, or a line. It is held in memory.
	unitValue unit = iota
	// unitFile is the whole file as a sequence of JSON values, read one after the other: a log whose lines are the events
	// of one session, or a file whose lines need each other.
	unitFile
	// unitText is the whole file as text, for formats that are not JSON.
	unitText
	// unitStream is unitText for a format that reads JSON by itself, since it knows better how.
	unitStream
)

// A formatRow is one line of formatTable.
type formatRow struct {
	name   Format
	format format
	unit   unit
	// mapping is the version of the mapping from this format to records. It is part of every id that the format derives:
	// a later mapping makes other records under other ids, instead of clashing with what an earlier one stored.
	mapping string
}

// Formats lists the names of all formats, FormatAuto first.
func Formats() []Format {
	names := []Format{FormatAuto}
	for _, row := range formatTable() {
		if !slices.Contains(names, row.name) {
			names = append(names, row.name)
		}
	}
	return append(names, FormatOpenAILines)
}

// ParseFormat returns the format of that name; empty is FormatAuto.
func ParseFormat(name string) (Format, error) {
	if name == "" {
		return FormatAuto, nil
	}
	var known []string
	for _, f := range Formats() {
		if string(f) == name {
			return f, nil
		}
		known = append(known, string(f))
	}
	return "", fmt.Errorf("format %q is unknown; use one of %s", name, strings.Join(known, ", "))
}
