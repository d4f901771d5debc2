// Package agents reads the logs of coding agents and agent frameworks. Each exported type is one stateless format,
// which writes to a record builder and knows no server.
package agents
