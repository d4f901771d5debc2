package conversation

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxUsers is how many values of one key a session keeps.
const maxUsers = 32

// describingPairs returns the members of a row other than its content.
func describingPairs(f jsonvalue.Fields) []records.Pair {
	describing := jsonvalue.Fields{}
	for key, raw := range f {
		isList := raw[0] == '['
		if key != "role" && !isList && !slices.Contains(payloadKeys, key) {
			describing[key] = raw
		}
	}
	return records.Flatten(describing)
}

func userOf(f jsonvalue.Fields) string { return records.UserIn(describingPairs(f)) }

func (r row) asks() bool { return r.call != nil || HasRole(r.fields, message.User) }

// usersOf returns the users of the questions among some rows. The row of an answer may have the name of a bot there.
func usersOf(s *records.Builder, rows []row) (users []string) {
	for _, r := range rows {
		if !r.asks() && !isNamed(r.fields) {
			continue
		}
		user := userOf(r.fields)
		if user != "" && len(users) < maxUsers && !slices.Contains(users, user) {
			users = append(users, user)
		}
	}
	if first := slices.IndexFunc(rows, row.asks); users == nil && first >= 0 {
		s.NoteLikelyUser(describingPairs(rows[first].fields))
	}
	return users
}

// splitByUser separates the messages of users who each have their own questions and answers under one conversation id,
// or under none.
func splitByUser(g rowGroup) []rowGroup {
	hasID := g.id != ""
	preventsSplit := func(r row) bool {
		if r.call != nil {
			return true
		}
		return hasID && userOf(r.fields) == "" // the message may be addressed to all users of the conversation
	}
	isAnswer := func(r row) bool { return !r.asks() }
	parts := groupBy(g.rows, func(r row) string { return userOf(r.fields) })
	if len(parts) == 1 || slices.ContainsFunc(g.rows, preventsSplit) {
		return []rowGroup{g}
	}
	for i, part := range parts {
		// Rows with a common id stay together unless each user has an answer. Without an id, nothing ties the users
		// together, so a question is enough.
		lacksAnswer := hasID && !slices.ContainsFunc(part.rows, isAnswer)
		if lacksAnswer || !slices.ContainsFunc(part.rows, row.asks) {
			return []rowGroup{g}
		}
		parts[i].id = cmp.Or(g.id, part.id)
	}
	return parts
}
