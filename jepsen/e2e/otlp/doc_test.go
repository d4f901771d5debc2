// Package otlp tests OTLP ingestion against server processes: with real Python instrumentations, and while leaders are
// killed. It also holds the benchmarks of ingestion and RecordCall. It has only tests.
package otlp
