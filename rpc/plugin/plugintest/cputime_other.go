//go:build !unix

package plugintest

import "time"

// cpuTime falls back to wall-clock time, which includes other load on the machine.
func cpuTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
