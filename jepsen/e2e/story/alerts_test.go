package story

import (
	"fmt"
	"time"
)

// readAlerts checks that a tenant whose recording has stopped keeps its one alert, and that no other tenant lists it.
func readAlerts(w *world) {
	const tenant = "silent"
	isNew := w.alertID == ""
	if isNew {
		w.post("/v1/tenants", object{"name": tenant})
	}
	others := groupBy(w.get("/v1/alerts").list("alerts"), member("id"))
	w.count(nil, "alerts", "of another tenant", len(others[w.alertID]), false)
	w.tenant = tenant
	defer func() { w.tenant = "" }()
	if isNew {
		w.post("/v1/calls:batch", object{"calls": callsBeforeASilence()})
		w.command("cluster", "jobs", "resume", "alerts") // an earlier event may have restored the cluster
	}
	w.await(func() error {
		alerts := w.get("/v1/alerts").list("alerts")
		isSame := len(alerts) == 1 && (isNew || alerts[0].text("id") == w.alertID)
		if !isSame || alerts[0].text("status") != "firing" || alerts[0].text("finding.measure") != "silence" {
			return fmt.Errorf("want the open alert %q of a silence, got %s", w.alertID, encode(alerts))
		}
		w.alertID = alerts[0].text("id")
		return nil
	})
}

// callsBeforeASilence returns one call of two hours ago, and 25 sessions in the hour that ended a week ago.
func callsBeforeASilence() (calls []object) {
	for i := range 26 {
		age := 7*24*time.Hour + time.Duration(i)*time.Minute
		if i == 0 {
			age = 2 * time.Hour
		}
		id := fmt.Sprint("silent-", i)
		at := time.Now().Add(-age)
		calls = append(calls, object{"call_id": id, "session_key": id, "input": id, "output": "An answer.", "start_time": at, "end_time": at})
	}
	return calls
}
