package story

import "strings"

// readTry checks that the console's Try offers the question of a call, with an estimate, until its user is erased.
func readTry(w *world) {
	for _, s := range w.withText(Live, Erased) {
		last := s.Traces[len(s.Traces)-1]
		question := firstMarker(last.Question)
		_, page := w.request("GET", "/ui/try?edit=messages&call="+s.responseID(last.Answer()), "")
		w.count(s, "console-try", question, min(1, strings.Count(page, question)), s.State == Live)
		w.count(s, "console-try.estimate", question, strings.Count(page, "Estimate: 1 model call"), s.State == Live)
	}
}
