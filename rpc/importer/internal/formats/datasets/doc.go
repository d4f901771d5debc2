// Package datasets reads published data sets and benchmarks that are more than lists of messages. Each exported type is
// one stateless format, which writes to a record builder and knows no server.
package datasets
