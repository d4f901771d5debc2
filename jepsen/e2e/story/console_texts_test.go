package story

// This file reads the console's pages that name a turn by its question.

import "strings"

func readConsoleTexts(w *world) {
	for _, s := range w.withText(Live, Erased) {
		for _, t := range s.Traces {
			if !t.Has(Experiment) {
				continue
			}
			question := firstMarker(t.Question)
			page := w.call("GET", "/ui/datasets/"+name(t), "")
			w.count(s, "console-dataset", question, strings.Count(page, question), s.State == Live)
		}
	}
}
