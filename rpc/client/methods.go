package client

import (
	"strings"

	"google.golang.org/grpc/health/grpc_health_v1"
)

// A kind determines when a call may be retried.
type kind int

const (
	// other calls are unknown methods, uploads or administrative writes. They are retried only after a definite
	// failure.
	other kind = iota
	// reads change nothing.
	reads
	// writes take an idempotency key.
	writes
	// feeds are streams of events: resumable after any event.
	feeds
	// readStreams read one snapshot, so they can be restarted but not resumed.
	readStreams
)

// isReadOnly reports whether calls of this kind change nothing.
func (k kind) isReadOnly() bool { return k == reads || k == feeds || k == readStreams }

// kindOf returns the kind of a call by its full name, `/package.Service/Method`. The table of the API's calls is
// generated from proto/methods.txt.
func kindOf(fullMethod string) kind {
	switch fullMethod {
	case grpc_health_v1.Health_Check_FullMethodName, grpc_health_v1.Health_List_FullMethodName:
		return reads
	}
	return kinds[fullMethod]
}

// shortName is the last part of a full name.
func shortName(fullMethod string) string {
	return fullMethod[strings.LastIndexByte(fullMethod, '/')+1:]
}
