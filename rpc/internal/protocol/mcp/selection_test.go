package mcp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestReadingToolsSelectWithinTheirScope(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	endpoint := serveTools(t, address)
	writer := connectHTTP(t, endpoint+"?namespace=n", nil)
	for i, user := range []string{"ada", "bob"} {
		call := fmt.Sprintf(`{"session_key": "chat", "session_metadata": {"user_id": %q}, "input": "tea %[1]s-turn", "output": "ok",
			"start_time": "2020-03-0%[2]dT23:00:00Z", "end_time": "2020-03-0%[2]dT23:00:00Z"}`, user, i+1)
		wantCommand(t, 0, "", call, "record", "--address", address)
		id := decode[obj](t, connectHTTP(t, endpoint, nil).call("get_session", obj{"session": "chat", "user": user}))["session_id"].(string)
		wantCommand(t, 0, "", "", "session", "close", id, "--address", address)
		writer.call("remember", obj{"text": "tea " + user + "-fact", "metadata": obj{"user_id": user}})
	}
	ofBob := obj{"query": "tea", "min_relevance": 0, "user": "bob"}
	inBerlin := obj{"session": "chat", "after": "2020-03-02", "before": "2020-03-02", "time_zone": "Europe/Berlin"}
	for _, tt := range []struct {
		scope, tool string
		arguments   obj
		want        string
	}{
		{"", "get_session", obj{"session": "chat", "user": "ada"}, "ada-turn"},
		{"?metadata.user_id=ada", "get_session", obj{"session": "chat", "limit": 2}, "ada-turn"},
		{"?metadata.user_id=bob", "get_session", obj{"session": "chat", "after": "2w"}, ""},
		{"?metadata.user_id=bob", "get_session", obj{"session": "chat", "after": "2020-03-02", "before": "2020-03-02"}, "bob-turn"},
		{"?metadata.user_id=bob", "get_session", inBerlin, ""},
		{"?metadata.user_id=ada", "get_session", inBerlin, "ada-turn"},
		{"", "recall", ofBob, "bob-turn bob-fact"},
		{"", "list_memories", ofBob, "bob-fact"},
		{"?namespace=n", "recall", ofBob, "bob-fact"},
		{"?namespace=other", "recall", ofBob, ""},
		{"?metadata.user_id=ada", "recall", ofBob, ""},
		{"?metadata.user_id=ada", "list_memories", ofBob, ""},
		{"?namespace=n&metadata.user_id=ada", "recall", ofBob, ""},
	} {
		text := connectHTTP(t, endpoint+tt.scope, nil).call(tt.tool, tt.arguments)
		found := slices.DeleteFunc([]string{"ada-turn", "bob-turn", "ada-fact", "bob-fact"}, func(s string) bool { return !strings.Contains(text, s) })
		if got := strings.Join(found, " "); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
	writer.refused("get_session", obj{"session": "chat", "user": "ada"}, "no session")
	writer.refused("get_session", obj{"session": "chat", "before": "soon"}, `before "soon"`)
	writer.refused("get_session", obj{"session": "chat", "time_zone": "Berlin"}, `time_zone "Berlin"`)
}
