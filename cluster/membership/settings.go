package membership

import (
	"errors"
	"fmt"
	"time"
)

// Defaults of [Settings].
const (
	DefaultInterval             = 2 * time.Second
	DefaultAskTimeout           = 2 * time.Second
	DefaultChangeTimeout        = 10 * time.Second
	DefaultLastContactThreshold = time.Second
	DefaultMaxTrailingLogs      = 1000
	DefaultMinQuorum            = 3
	DefaultStabilization        = 10 * time.Second
	DefaultGrace                = time.Minute
	DefaultPledgeFor            = 30 * time.Second
)

// maxAsked limits how many nodes are polled concurrently.
const maxAsked = 16

// Settings tune bootstrap and reconciliation. A zero field takes the corresponding default.
type Settings struct {
	// Interval is how often the leader polls the members in the absence of gossip changes.
	Interval time.Duration
	// AskTimeout bounds a request to a node, and ChangeTimeout a configuration change.
	AskTimeout, ChangeTimeout time.Duration
	// LastContactThreshold is the longest that a healthy server may go without leader contact. MaxTrailingLogs is the
	// most entries that it may lag.
	LastContactThreshold time.Duration
	MaxTrailingLogs      uint64
	// MinQuorum is the minimum number of voters after an automatic removal or demotion. Operators may go below it.
	MinQuorum int
	// Stabilization is how long a server has to be healthy before it votes.
	Stabilization time.Duration
	// Grace is how long a server must be down before the leader removes it, provided that enough voters remain. It is
	// readmitted if it returns.
	Grace time.Duration
	// PledgeFor is how long a bootstrap promise is valid.
	PledgeFor time.Duration
}

func (s Settings) withDefaults() Settings {
	setDefault(&s.Interval, DefaultInterval)
	setDefault(&s.AskTimeout, DefaultAskTimeout)
	setDefault(&s.ChangeTimeout, DefaultChangeTimeout)
	setDefault(&s.LastContactThreshold, DefaultLastContactThreshold)
	setDefault(&s.MaxTrailingLogs, DefaultMaxTrailingLogs)
	setDefault(&s.MinQuorum, DefaultMinQuorum)
	setDefault(&s.Stabilization, DefaultStabilization)
	setDefault(&s.Grace, DefaultGrace)
	setDefault(&s.PledgeFor, DefaultPledgeFor)
	return s
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Validate applies the defaults and reports all invalid settings at once.
func (s Settings) Validate() error {
	s = s.withDefaults()
	var problems []error
	for name, d := range map[string]time.Duration{
		"interval": s.Interval, "ask timeout": s.AskTimeout, "change timeout": s.ChangeTimeout,
		"last contact threshold": s.LastContactThreshold, "grace": s.Grace, "pledge": s.PledgeFor,
	} {
		if d < time.Millisecond {
			problems = append(problems, fmt.Errorf("membership: %s is %v, at least 1ms", name, d))
		}
	}
	if s.Stabilization < 0 {
		problems = append(problems, fmt.Errorf("membership: stabilization is %v", s.Stabilization))
	}
	if s.MinQuorum < 1 {
		problems = append(problems, fmt.Errorf("membership: min quorum is %d, at least 1", s.MinQuorum))
	}
	return errors.Join(problems...)
}
