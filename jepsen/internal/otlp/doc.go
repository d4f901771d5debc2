// Package otlp tests OTLP ingestion against server processes: with real Python instrumentations, and while leaders are
// killed. It also holds the ingestion benchmark. It has only tests.
package otlp
