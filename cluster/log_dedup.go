package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// dedupInterval is how often the same Raft error about the same member is logged. Raft logs every failed request, five
// times a second for as long as a member is down.
const dedupInterval = time.Minute

// dedupLogger logs a repeated error once per dedupInterval, with the number of suppressed repeats.
type dedupLogger struct {
	hclog.Logger

	// mu guards logged.
	mu     sync.Mutex
	logged map[string]*loggedError
}

// A loggedError records when an error was last logged and how many repeats were suppressed since.
type loggedError struct {
	at         time.Time
	suppressed int
}

func newDedupLogger(logger hclog.Logger) *dedupLogger {
	return &dedupLogger{Logger: logger, logged: map[string]*loggedError{}}
}

// Error takes a message and key-value pairs. The message and the first value, which names the member, identify a
// repeat.
func (l *dedupLogger) Error(message string, args ...any) {
	key := message
	if len(args) > 1 {
		key = fmt.Sprint(message, args[1])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for other, one := range l.logged {
		if other != key && now.Sub(one.at) > 2*dedupInterval {
			delete(l.logged, other)
		}
	}
	one := l.logged[key]
	if one != nil && now.Sub(one.at) < dedupInterval {
		one.suppressed++
		return
	}
	if one != nil && one.suppressed > 0 {
		args = append(args[:len(args):len(args)], "and_before", one.suppressed)
	}
	l.Logger.Error(message, args...)
	l.logged[key] = &loggedError{at: now}
}
