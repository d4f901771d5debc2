// Package process holds the operating-system specifics of running a server and its child processes: the umask,
// process groups and the parent-death signal. Each function does nothing on a system that lacks the feature.
package process

import "time"

// StopTimeout is how long a server may take to end before it is killed.
const StopTimeout = 30 * time.Second
