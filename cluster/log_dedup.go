package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// dedupInterval is how often Raft may complain of the same thing about the same member: it does so with every request that fails, five times a
// second, for as long as one is dead.
const dedupInterval = time.Minute

// dedupLogger writes an error again only after repeatEvery, and says how often it came before.
type dedupLogger struct {
	hclog.Logger

	// mu guards told.
	mu     sync.Mutex
	logged map[string]*loggedError
}

// A repeat is an error that was written, and how often it has come since.
type loggedError struct {
	at         time.Time
	suppressed int
}

func newDedupLogger(logger hclog.Logger) *dedupLogger {
	return &dedupLogger{Logger: logger, logged: map[string]*loggedError{}}
}

// Error takes a message and its figures as pairs of a name and a value. The first pair says whom it is about.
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
