package extract

// This file gives the model short ids, such as m7. A memory's own id takes about 30 tokens, and small models miscopy it.

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

func shortID(index int) string { return "m" + strconv.Itoa(index+1) }

func withShortIDs(memories []shownMemory) []shownMemory {
	memories = slices.Clone(memories)
	for i := range memories {
		memories[i].ID = shortID(i)
	}
	return memories
}

// idMember matches a member that names a short id. It cannot match within a string, where quotation marks are escaped.
var idMember = regexp.MustCompile(`(?i)("(?:supersedes|memory_id)"\s*:\s*)"\s*(m\d+)\s*"`)

// withStoredIDs replaces the short ids in an answer with the ids of the shown memories. Every release records answers
// with those ids.
func withStoredIDs(answer string, shown []shownMemory) string {
	return idMember.ReplaceAllStringFunc(answer, func(member string) string {
		parts := idMember.FindStringSubmatch(member)
		for i, m := range shown {
			if strings.EqualFold(parts[2], shortID(i)) {
				return parts[1] + string(rawjson.TextJSON(m.ID))
			}
		}
		return member
	})
}
