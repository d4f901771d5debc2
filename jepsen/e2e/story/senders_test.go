package story

import (
	"errors"
	"net/http"
)

// senders returns the report once it has every member. A connection to one that has restarted takes a moment.
func (s *server) senders() (report object) {
	s.await(func() error {
		report = s.get("/v1/senders")
		if warnings, _ := report["warnings"].([]any); len(warnings) > 0 {
			return errors.New(encode(warnings))
		}
		return nil
	})
	return report
}

func (s *server) recordedCalls() (calls int) {
	for _, sender := range s.senders().list("senders") {
		calls += int(sender.number("recorded"))
	}
	return calls
}

// readSenders checks that each call was counted once, that two nodes agree, and that the report has no text and no example
// that is gone.
func readSenders(w *world) {
	for _, s := range w.in() {
		if !s.arrived && !s.imported {
			w.fields(s, "senders", s.Model, object{"recorded": s.recorded}, object{"recorded": len(s.Calls())})
		}
	}
	report := w.senders()
	if other := w.senders(); encode(other) != encode(report) {
		w.fail(nil, "senders", "differs", encode(report)+" and "+encode(other))
	}
	for _, marker := range Markers(encode(report)) {
		w.fail(w.owners[marker], "senders.text", "extra", marker)
	}
	for _, sender := range report.list("senders") {
		w.fields(nil, "senders", sender.text("instrumentation"), sender, object{"without_price": 0})
		if id := sender.text("example.node_id"); id != "" {
			if status, reply := w.request("GET", "/v1/nodes/"+id, ""); status != http.StatusOK {
				w.fail(nil, "senders.example", "extra", reply)
			}
		}
	}
}
