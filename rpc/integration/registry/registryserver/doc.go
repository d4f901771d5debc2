// Package registryserver is a small model registry that stores models, sessions and their usage.
//
// It serves the routes that package registry calls, and others to populate and inspect it. Acknowledged writes are
// durable. Requests with the same Idempotency-Key are counted once. It makes no outbound calls.
package registryserver
