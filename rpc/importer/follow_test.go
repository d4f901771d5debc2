package importer

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A followRig follows a directory without a server.
type followRig struct {
	*follower
	t        *testing.T
	sessions []string
	problems []string
	bytes    int
}

func newFollowRig(t *testing.T, dir string) *followRig {
	r := &followRig{t: t}
	r.follower = newFollower(nil, []string{dir}, Options{DryRun: true, Progress: func(n int) { r.bytes += n },
		Session: func(id string) { r.sessions = append(r.sessions, id) }, Problem: func(p Problem) { r.problems = append(r.problems, p.Where) }})
	return r
}

// catchUp polls until changed files have been seen unchanged, and returns the prompts and bytes that were read.
func (r *followRig) catchUp() (prompts int64, bytes int) {
	r.t.Helper()
	r.bytes = 0
	for range 2 {
		summary, _, err := r.poll(r.t.Context())
		if err != nil {
			r.t.Fatal(err)
		}
		prompts += summary.Prompts
	}
	return prompts, r.bytes
}

func TestFollowReadsOnlyWhatWasAppended(t *testing.T) {
	dir := t.TempDir()
	path, a, b := filepath.Join(dir, "log.jsonl"), chatLine("a")+"\n", chatLine("b")+"\n"
	r, text := newFollowRig(t, dir), ""
	for i, step := range []struct {
		more    string
		prompts int64
		bytes   int
	}{
		{a + a, 2, 2 * len(a)}, {b[:9], 0, 9}, {b[9:], 1, len(b)}, {a[:len(a)-1], 1, len(a) - 1}, {"\noops\n" + a, 1, 6 + len(a)},
	} {
		text += step.more
		writeFile(t, path, text)
		if prompts, bytes := r.catchUp(); prompts != step.prompts || bytes != step.bytes {
			t.Errorf("step %d: %d prompts in %d bytes, want %d in %d", i, prompts, bytes, step.prompts, step.bytes)
		}
	}
	if _, bytes := r.catchUp(); bytes != 0 {
		t.Errorf("%d bytes of an unchanged file were read", bytes)
	}
	atOnce := newFollowRig(t, dir)
	atOnce.catchUp()
	if diff := cmp.Diff(atOnce.sessions, r.sessions); diff != "" || !slices.Equal(r.problems, []string{"line 5"}) {
		t.Errorf("problems at %q; sessions (-at once +followed):\n%s", r.problems, diff)
	}

	writeFile(t, path, b+text)
	if prompts, _ := r.catchUp(); prompts != 6 {
		t.Errorf("%d prompts of a rewritten file, want 6", prompts)
	}
	if err := os.Rename(path, path+".old"); err != nil {
		t.Fatal(err)
	}
	writeFile(t, path, b)
	if prompts, _ := r.catchUp(); prompts != 1 {
		t.Errorf("%d prompts after a rotation, want 1", prompts)
	}
}

func TestFollowRereadsLinesThatBelongTogether(t *testing.T) {
	dir := t.TempDir()
	r, text := newFollowRig(t, dir), `{"unknown":1}`+"\n"
	for want := range int64(3) {
		writeFile(t, filepath.Join(dir, "log.jsonl"), text)
		if prompts, _ := r.catchUp(); prompts != want {
			t.Errorf("%d prompts, want %d", prompts, want)
		}
		text += `{"role":"user","content":"x"}` + "\n"
	}
}

func TestFollowWaitsForTheAnswerToARequest(t *testing.T) {
	const request, answer = `{"model":"m","messages":[{"role":"user","content":"a"}]}` + "\n", `{"choices":[{"message":{"role":"assistant","content":"b"}}]}` + "\n"
	dir := t.TempDir()
	r, text := newFollowRig(t, dir), request+answer+request
	writeFile(t, filepath.Join(dir, "log.jsonl"), text)
	r.catchUp()
	writeFile(t, filepath.Join(dir, "log.jsonl"), text+answer)
	if _, bytes := r.catchUp(); bytes != len(request+answer) || len(r.sessions) != 3 || r.sessions[1] != r.sessions[2] {
		t.Errorf("%d bytes, sessions %q; want the last request again, under the same id", bytes, r.sessions)
	}
}
