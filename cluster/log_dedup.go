package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// repeatEvery is how often Raft may complain of the same thing about the same member: it does so with every request that fails, five times a
// second, for as long as one is dead.
const repeatEvery = time.Minute

// repeatLogger writes an error again only after repeatEvery, and says how often it came before.
type repeatLogger struct {
	hclog.Logger

	// mu guards told.
	mu   sync.Mutex
	told map[string]*repeat
}

// A repeat is an error that was written, and how often it has come since.
type repeat struct {
	at       time.Time
	silenced int
}

func newRepeatLogger(logger hclog.Logger) *repeatLogger {
	return &repeatLogger{Logger: logger, told: map[string]*repeat{}}
}

// Error takes a message and its figures as pairs of a name and a value. The first pair says whom it is about.
func (l *repeatLogger) Error(message string, figures ...any) {
	about := message
	if len(figures) > 1 {
		about = fmt.Sprint(message, figures[1])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for what, one := range l.told {
		if what != about && now.Sub(one.at) > 2*repeatEvery {
			delete(l.told, what)
		}
	}
	one := l.told[about]
	if one != nil && now.Sub(one.at) < repeatEvery {
		one.silenced++
		return
	}
	if one != nil && one.silenced > 0 {
		figures = append(figures[:len(figures):len(figures)], "and_before", one.silenced)
	}
	l.Logger.Error(message, figures...)
	l.told[about] = &repeat{at: now}
}
