package dataset

import (
	"fmt"
	"strings"
	"testing"
)

func TestAReasonLastsAsLongAsItsScore(t *testing.T) {
	f := start(t)
	const put = `{"run": {"id": "r", "name": "r"}, "items": [{"item_id": "i", %s}]}`
	for _, step := range []struct{ sent, want string }{
		{`"output": "x", "scores": {"a": 0}, "score_reasons": {"a": "wrong"}`, "map[a:wrong]"},
		{`"scores": {"b": 1}, "score_reasons": {"b": "42"}`, "map[a:wrong b:42]"},
		{`"scores": {"a": 1}`, "map[b:42]"},
		{`"output": "y"`, "map[]"},
	} {
		do(f, f.PutRun, put, step.sent)
		if got := fmt.Sprint(do(f, f.GetRun, `{"run": "r"}`).Items[0].ScoreReasons); got != step.want {
			t.Errorf("after %s: got %s, want %s", step.sent, got, step.want)
		}
	}
	for _, reasons := range []string{`{"b": "no score"}`, `{"a": "` + strings.Repeat("x", maxReasonBytes+1) + `"}`} {
		_, err := try(f, f.PutRun, put, `"scores": {"a": 1}, "score_reasons": `+reasons)
		if err == nil || !strings.Contains(err.Error(), "score_reasons") {
			t.Errorf("%.20s: got %v", reasons, err)
		}
	}
}
