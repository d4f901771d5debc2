// Package operations tests what an operator relies on, against server processes: the dashboards and alerts with a real
// Prometheus, and the commands of the runbook. It also holds the soak test, the uptime test and the sizing
// benchmark. It has only tests.
package operations
