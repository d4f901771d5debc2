package doctor

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// alerts sends nothing, because people read what the webhook receives. The check of jobs reports failed deliveries.
func (d *doctor) alerts(context.Context) []Finding {
	settings, _ := d.Config.Alerts.Settings() // the settings are valid
	isPaused := func(j *pb.ClusterJob) bool { return j.Name == jobs.Alerts && j.Mode != pb.ClusterJob_MODE_RUNNING }
	switch {
	case !settings.IsOn():
		return one(found(Skipped, "no webhook is configured; alerts need ALERT_URL or --alert-url-file"))
	case slices.ContainsFunc(d.node.jobs.GetJobs(), isPaused):
		return one(found(Warn, "alerts are paused, by an operator or because this cluster was restored").
			fix("unless this is a test copy, run memory-graph cluster jobs resume %s", jobs.Alerts))
	case settings.URL == "":
		return one(found(OK, "checked every %s, without a webhook", settings.Interval))
	}
	return one(found(OK, "checked every %s; memory-graph alerts test tries the webhook", settings.Interval))
}
