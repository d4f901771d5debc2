// Package traces translates the files of tracing tools into OTLP spans. It builds no nodes: the server records the
// spans as it does live ones.
package traces
