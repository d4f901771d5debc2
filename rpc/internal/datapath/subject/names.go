package subject

// This file has the names under which files and request bodies state a user.

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

var (
	// userNames are in descending precedence, in lower case and without separators.
	userNames = []string{"userid", "user", "enduserid", "enduser", "safetyidentifier"}
	// userContainers are the objects whose members count too, in descending precedence.
	userContainers = []string{
		"", "sessionmetadata", "metadata", "meta", "context", "properties", "attributes", "configurable", "configconfigurable", "extrametadata",
	}
	placeholderIDs = []string{"none", "null", "undefined", "unknown", "n/a", "default", "default_user_id", "true", "false"}
	separators     = strings.NewReplacer("_", "", "-", "", " ", "", ".", "", "\u00a0", "")
)

// IsPlaceholder reports whether a value stands for no id, and would join unrelated users or conversations.
func IsPlaceholder(id string) bool { return slices.Contains(placeholderIDs, strings.ToLower(id)) }

// IsUnset reports whether a user is the text that JavaScript, Python or JSON makes of an unset variable. All visitors
// without a user would share that user's memory. Other placeholders, such as "default", may be an application's only user.
func IsUnset(user string) bool { return user == "undefined" || user == "None" || user == "null" }

// IsID reports whether a value can identify a user or a conversation.
func IsID(value string) bool {
	isJSON := strings.HasPrefix(value, "{") || strings.HasPrefix(value, "[") && !mask.In(value)
	fits := strings.TrimSpace(value) != "" && len(value) <= graph.MaxNameBytes
	return fits && !isJSON && !IsPlaceholder(value)
}

// UserKeyIn returns the key of the entry that names the user, or "". A key may have any case and separators, and that
// of a nested member is its dotted path.
func UserKeyIn(entries map[string]string) (found string) {
	best := len(userContainers) * len(userNames)
	for key, value := range entries {
		rank, ok := userRank(key)
		outranks := rank < best || rank == best && key > found
		if ok && outranks && IsID(value) {
			best = rank
			found = key
		}
	}
	return found
}

func userRank(key string) (rank int, ok bool) {
	if key == UserKeys()[0] {
		return -1, true
	}
	plain := separators.Replace(strings.ToLower(key))
	for i, name := range userNames {
		container, ok := strings.CutSuffix(plain, name)
		if ok && slices.Contains(userContainers, container) {
			return slices.Index(userContainers, container)*len(userNames) + i, true
		}
	}
	return 0, false
}

// HasUserKey reports whether metadata names a user under one of [UserKeys].
func HasUserKey(metadata map[string]string) bool {
	return slices.ContainsFunc(UserKeys(), func(key string) bool { return metadata[key] != "" })
}
