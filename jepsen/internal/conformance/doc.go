// Package conformance is the black-box test suite that every implementation of the API must pass.
//
// A [Case] declares the calls and the API area that it covers, and talks gRPC and HTTP to a real process. Each case
// uses its own sessions and ids, so all can run concurrently against a single server, an in-memory server or any node
// of a cluster. Every reply is also checked against common rules: the required headers and error details, and no
// UNIMPLEMENTED, INTERNAL or UNKNOWN status. The package imports the API definitions but no server code.
package conformance
