// Package process holds the operating-system specifics of running a server and its child processes: the umask, the
// limit on open files, process groups and the parent-death signal. Each function does nothing on a system
// that lacks the feature.
package process

import "time"

// StopTimeout is how long a child server may take to exit after SIGTERM before it is killed.
const StopTimeout = 30 * time.Second
