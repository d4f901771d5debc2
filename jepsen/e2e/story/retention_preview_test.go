package story

import "fmt"

// previewRetention makes a dry run of the story's policy. The function that it returns compares that with what has been deleted since.
func (w *world) previewRetention() (compare func()) {
	before := len(w.pages("/v1/sessions?", "sessions"))
	_, warnings := w.runWithWarnings(w.withConnection(
		"archive", "policy", "set", "story", "--days", fmt.Sprint(retentionAge), "--level", "gdpr", "--delete", "--default", "--dry-run",
	)...)
	policies := groupBy(w.get("/v1/retention/policies").list("policies"), member("name"))
	w.count(nil, "retention-dry-run:policy", "story", len(policies["story"]), false)
	return func() {
		deleted := before - len(w.pages("/v1/sessions?", "sessions"))
		want := containing(fmt.Sprintf("would delete %d sessions, 0 of them archived", deleted))
		w.fields(nil, "retention-dry-run", "story", object{"warnings": warnings}, object{"warnings": want})
	}
}
