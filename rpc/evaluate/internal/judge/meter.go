package judge

// The test of one answer can cost the size of the conditions times that of the answer, or more, and a rule runs it on the
// leader. This file bounds its time and memory. The test also ends when its context does, so a removed rule stops.

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

const (
	maxTestDuration = 2 * time.Second
	// maxWork bounds the memory of a validation, which keeps each failure with its path. A step costs its nesting.
	maxWork = 2_000_000
)

var errTooCostly = fmt.Errorf("an answer needs more than %s or too much memory; simplify the conditions", maxTestDuration)

// A meter has the state of the running test. Once ctx has ended, every result is void.
type meter struct {
	ctx  context.Context
	stop context.CancelCauseFunc
	// work is the cost of the steps so far, and nesting the number of those that are running.
	work, nesting int
}

// enter reports whether a step may run. Call leave in either case.
func (m *meter) enter() bool {
	m.nesting++
	m.work += m.nesting
	if m.work > maxWork {
		m.stop(errTooCostly)
	}
	return m.ctx.Err() == nil
}

func (m *meter) leave() { m.nesting-- }

// matches is like MatchString, but stops reading the text once the test has ended.
func (m *meter) matches(pattern *regexp.Regexp, text string) bool {
	return pattern.MatchReader(meteredText{m, strings.NewReader(text)})
}

type meteredText struct {
	meter *meter
	text  io.RuneReader
}

func (t meteredText) ReadRune() (rune, int, error) {
	if err := t.meter.ctx.Err(); err != nil {
		return 0, 0, err
	}
	return t.text.ReadRune()
}
