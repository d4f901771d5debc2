package telemetry

import (
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// jobMetrics count and time the events that the leader's jobs handle.
type jobMetrics struct {
	events, failures, registry *prometheus.CounterVec
	duration                   *prometheus.HistogramVec
	// watched are requests to the observatory.
	watched *prometheus.CounterVec
	// archives, retrievals, vaultErrors and unwatched have series from the start.
	archives, retrievals, vaultErrors, unwatched prometheus.Counter
	backups                                      backupMetrics
}

func newJobMetrics(registry *prometheus.Registry) jobMetrics {
	m := jobMetrics{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "job_events_total", Help: "Events that a leader job has processed." + onThisNode,
		}, []string{"name"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "job_failures_total", Help: "Failed deliveries of events to a job; they are retried." + onThisNode,
		}, []string{"name"}),
		registry: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "registry_calls_total", Help: "Requests sent to the model registry, including retries." + onThisNode,
		}, []string{"operation", "status"}),
		watched: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "observatory_requests_total", Help: "Requests sent to the observatory, including retries." + onThisNode,
		}, []string{"status"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: namespace, Name: "job_duration_seconds", Help: "Time that a job took to process up to 512 events.",
			Buckets: []float64{.001, .01, .1, 1, 10, 60},
		}, []string{"name"}),
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help + onThisNode})
	}
	m.archives = counter("vault_archives_total", "Archives stored in the vault.")
	m.retrievals = counter("vault_retrievals_total", "Archives read from the vault, including reads for verification.")
	m.vaultErrors = counter("vault_errors_total", "Vault requests that failed.")
	m.unwatched = counter("observatory_refused_events_total", "Events that the observatory rejected permanently and that were skipped.")
	registry.MustRegister(m.events, m.failures, m.registry, m.watched, m.duration, m.archives, m.retrievals, m.vaultErrors, m.unwatched)
	m.backups = newBackupMetrics(registry)
	m.declareSeries()
	return m
}

// declareSeries creates the series that are known in advance, so that rate() sees their first increment.
func (m jobMetrics) declareSeries() {
	for _, job := range []string{"registry", "observatory", "archival", "retention"} {
		m.events.WithLabelValues(job)
		m.failures.WithLabelValues(job)
		m.duration.WithLabelValues(job)
	}
	for _, status := range []int{http.StatusOK, 0} {
		m.watched.WithLabelValues(statusText(status))
		for _, operation := range []string{"register_session", "forget_session", "report_usage", "get_model", "get_usage", "health"} {
			m.registry.WithLabelValues(operation, statusText(status))
		}
	}
	for _, operation := range []string{"register_session", "report_usage"} {
		m.registry.WithLabelValues(operation, statusText(http.StatusCreated))
	}
}

// JobRan counts events that a job was given, or that it failed.
func (m *Metrics) JobRan(job string, events int, took time.Duration, err error) {
	m.jobs.duration.WithLabelValues(job).Observe(took.Seconds())
	if err != nil {
		m.jobs.failures.WithLabelValues(job).Inc()
		return
	}
	m.jobs.events.WithLabelValues(job).Add(float64(events))
}

// RegistryCalled counts a request to the model registry by the HTTP status of the answer, 0 for none.
func (m *Metrics) RegistryCalled(operation string, status int) {
	m.jobs.registry.WithLabelValues(operation, statusText(status)).Inc()
}

// ObservatoryCalled counts a request to the observatory by the HTTP status of the answer, 0 for none.
func (m *Metrics) ObservatoryCalled(status int) {
	m.jobs.watched.WithLabelValues(statusText(status)).Inc()
}

// ObservatoryRefused counts events that the observatory rejected.
func (m *Metrics) ObservatoryRefused(events int) { m.jobs.unwatched.Add(float64(events)) }

func statusText(status int) string {
	if status == 0 {
		return "error"
	}
	return strconv.Itoa(status)
}

// VaultAsked counts a request to the vault: `archive`, `retrieve`, or another operation, which counts only if it fails.
func (m *Metrics) VaultAsked(operation string, err error) {
	switch {
	case err != nil:
		m.jobs.vaultErrors.Inc()
	case operation == "archive":
		m.jobs.archives.Inc()
	case operation == "retrieve":
		m.jobs.retrievals.Inc()
	}
}

// JobGauges report each job's event backlog at scrape time.
type JobGauges struct {
	behind func() (map[string]uint64, error)
	desc   *prometheus.Desc
}

// NewJobGauges returns the gauges for a function that reports each job's backlog.
func NewJobGauges(behind func() (map[string]uint64, error)) *JobGauges {
	return &JobGauges{behind, prometheus.NewDesc(namespace+"_job_behind_events",
		"Events that a leader job has yet to consume; absent for a job that is off. Replicated; the leader's value is the most current.", []string{"name"}, nil)}
}

// NewJobFailures returns the gauge of the jobs that are failing on this node. each calls report once per job.
func NewJobFailures(each func(report func(job, code string, tries uint32))) prometheus.Collector {
	c := &collector{prefix: "job_", note: onThisNode}
	failures := c.desc("consecutive_failures",
		"Failed attempts of a background job since it last succeeded, with the last error code.", "name", "code")
	c.collect = func(to sink) {
		each(func(job, code string, tries uint32) { to.gauge(failures, float64(tries), job, code) })
	}
	return c
}

// NewErasureGauge returns a gauge for the oldest unfinished erasure.
func NewErasureGauge(oldest func() time.Time) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: namespace, Name: "erasure_oldest_timestamp_seconds", Help: "Start time of the oldest unfinished erasure, in Unix seconds; 0 if there is none. Replicated.",
	}, func() float64 {
		if t := oldest(); !t.IsZero() {
			return float64(t.Unix())
		}
		return 0
	})
}

// NewIncompleteErasuresGauge returns a gauge for the erasures whose lists wait for a decision.
func NewIncompleteErasuresGauge(count func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: namespace, Name: "erasures_incomplete", Help: "Erasures of all tenants that wait for `erase finish`. Replicated.",
	}, count)
}

// Describe implements prometheus.Collector.
func (g *JobGauges) Describe(to chan<- *prometheus.Desc) { to <- g.desc }

// Collect reads the state. A failure affects only this gauge, not the scrape.
func (g *JobGauges) Collect(to chan<- prometheus.Metric) {
	jobs, err := g.behind()
	if err != nil {
		to <- prometheus.NewInvalidMetric(g.desc, err)
	}
	for job, events := range jobs {
		to <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, float64(events), job)
	}
}
