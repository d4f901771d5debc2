package message

import (
	"strconv"
	"strings"
)

// PositionalID returns the id that Google's instrumentations give to a tool call or a result without one. index is its
// position among the parts of its message.
func PositionalID(name string, index int) string { return name + "_" + strconv.Itoa(index) }

// IsPositionalID reports whether the id of a call of a tool has the form of a [PositionalID].
func IsPositionalID(id, name string) bool {
	index, err := strconv.Atoi(id[strings.LastIndexByte(id, '_')+1:])
	return err == nil && id == PositionalID(name, index)
}
