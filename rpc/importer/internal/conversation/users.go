package conversation

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxUsers bounds the users that are collected for a conversation. A session keeps no more values of one key.
const maxUsers = 32

// describingPairs returns the members of a row that describe its message: all but the role, the lists and the content.
func describingPairs(f jsonvalue.Fields) []records.Pair {
	describing := jsonvalue.Fields{}
	for key, raw := range f {
		if key == "role" || slices.Contains(payloadKeys, key) {
			continue
		}
		if isList := raw[0] == '['; !isList {
			describing[key] = raw
		}
	}
	return records.Flatten(describing)
}

func userOf(f jsonvalue.Fields) string { return records.UserIn(describingPairs(f)) }

// asks reports whether a row is a question: a call, or a message of a user.
func (r row) asks() bool { return r.call != nil || HasRole(r.fields, message.User) }

// usersOf returns the distinct users of the rows that are questions or have a named speaker. It skips answers, because
// their user column may hold the name of a bot.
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

// splitByUser splits a group by user, if the users have separate conversations under one conversation id or under no
// id. Otherwise it returns the group whole.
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
