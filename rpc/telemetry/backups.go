package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// backupMetrics describe the leader's scheduled backups.
type backupMetrics struct {
	interval, taken, bytes prometheus.Gauge
	failures               prometheus.Counter
}

func newBackupMetrics(registry *prometheus.Registry) backupMetrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Namespace: namespace, Name: name, Help: help + onThisNode})
	}
	m := backupMetrics{
		interval: gauge("backup_interval_seconds", "Interval between scheduled backups; 0 if they are disabled."),
		taken:    gauge("backup_last_verified_timestamp_seconds", "Time of the newest backup that was read back and verified, in Unix seconds; 0 if there is none."),
		bytes:    gauge("backup_last_verified_bytes", "Size of the newest verified backup."),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: namespace, Name: "backup_failures_total", Help: "Scheduled backups that failed or could not be verified; they are retried." + onThisNode,
		}),
	}
	registry.MustRegister(m.interval, m.taken, m.bytes, m.failures)
	return m
}

// BackupsTaken records the interval of the leader's scheduled backups.
func (m *Metrics) BackupsTaken(interval time.Duration) {
	m.jobs.backups.interval.Set(interval.Seconds())
}

// BackupVerified records the newest verified backup.
func (m *Metrics) BackupVerified(taken time.Time, bytes int64) {
	m.jobs.backups.taken.Set(float64(taken.Unix()))
	m.jobs.backups.bytes.Set(float64(bytes))
}

// BackupFailed counts a backup that was not taken, or not verified.
func (m *Metrics) BackupFailed() { m.jobs.backups.failures.Inc() }
