//go:build !unix

package otlp_test

import (
	"testing"
	"time"
)

func cpuTime(b *testing.B) time.Duration {
	b.Skip("measures CPU time only on Unix")
	return 0
}
