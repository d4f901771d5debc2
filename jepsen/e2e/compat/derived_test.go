package compat

import (
	"fmt"
	"slices"
	"testing"
)

// tracedSessions writes and deletes sessions of one trace each, and checks the reads that derived rows answer. Digests do
// not cover those rows, and each binary must rebuild the ones that it finds in the other's version.
type tracedSessions struct {
	t *testing.T
	// key is that of their tenant. The workload expects the default tenant to hold only its own writes.
	key     string
	written int
	// ids are those of the sessions that exist, oldest first.
	ids []string
}

func newTracedSessions(t *testing.T, operator program) *tracedSessions {
	operator.retry(t, "tenant", "create", "traced")
	key := field(operator.read(t, "key create --tenant traced --role admin -o json")[0], "key").(string)
	return &tracedSessions{t: t, key: key}
}

// change adds two sessions and deletes the oldest, which the other binary may have indexed.
func (s *tracedSessions) change(address string) {
	a := api{address, s.key}
	for range 2 {
		s.written++
		name := fmt.Sprint("rolling-", s.written)
		a.retry(s.t, "POST", "/v1/traces", span{name, modelSpan, ""}.export("gen_ai.operation.name", "chat", "langfuse.trace.name", "rolling",
			"gen_ai.request.model", "rolling", "gen_ai.response.id", name, "gen_ai.prompt", "zebra "+name, "gen_ai.completion", "Yes."))
		s.ids = append(s.ids, field(a.retry(s.t, "GET", "/v1/responses/"+name+"/context", ""), "session_id").(string))
	}
	a.retry(s.t, "DELETE", "/v1/sessions/"+s.ids[0], "")
	s.ids = s.ids[1:]
}

func (s *tracedSessions) verify(address string) {
	a := api{address, s.key}
	expectJSON(s.t, "usage", a.retry(s.t, "GET", "/v1/usage?group_by=model&model=rolling", ""), `{"rows": [{"calls": "%d"}]}`, len(s.ids))
	var found []string
	for _, hit := range list(a.retry(s.t, "GET", "/v1/search?q=zebra&limit=100", ""), "hits") {
		found = append(found, fmt.Sprint(field(hit, "node", "prompt", "session_id")))
	}
	slices.Sort(found)
	if want := slices.Sorted(slices.Values(s.ids)); !slices.Equal(found, want) {
		s.t.Errorf("%s: search finds the sessions %v, want %v", a.address, found, want)
	}
	if traces := list(a.retry(s.t, "GET", "/api/public/traces?name=rolling&limit=100", ""), "data"); len(traces) != len(s.ids) {
		s.t.Errorf("%s lists %d traces, want %d", a.address, len(traces), len(s.ids))
	}
}
