package record

import (
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// ChosenID returns the id of a record that is being created, or "" if it is a UUID, which reveals nothing. A plugin
// that finds sensitive data in an id must refuse the record: ids are immutable, and are copied into references and
// events.
func ChosenID(call *sdk.Call) string {
	if !strings.HasPrefix(string(call.Hook), "before_create_") || isUUID(call.ID) {
		return ""
	}
	return call.ID
}

func isUUID(id string) bool {
	const length = 36
	if len(id) != length {
		return false
	}
	for i := range length {
		c := id[i]
		digit := '0' <= c && c <= '9'
		hexLetter := 'a' <= c|0x20 && c|0x20 <= 'f'
		switch {
		case i == 8, i == 13, i == 18, i == 23:
			if c != '-' {
				return false
			}
		case !digit && !hexLetter:
			return false
		}
	}
	return true
}
