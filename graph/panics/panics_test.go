package panics

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

type lines []string

func (l *lines) Error(message string, args ...any) { *l = append(*l, fmt.Sprint(message, args)) }

func leak() { panic(errors.New("Ada lives in Paris")) }

func TestAPanicIsLoggedOnceWithItsStackAndWithoutItsValue(t *testing.T) {
	completed := false
	err := Catch(func() error {
		var g Group
		defer g.Wait()
		g.Go(leak)
		g.Go(func() { completed = true })
		g.Wait()
		return nil
	})
	var log lines
	for _, err := range []error{nil, io.EOF, fmt.Errorf("step: %w", err), err} {
		Log(&log, err)
	}
	if !errors.Is(err, ErrPanic) || !completed || len(log) != 1 {
		t.Fatalf("got %v, completed %v, and the log %q", err, completed, log)
	}
	if !strings.Contains(log[0], "panics.leak") || strings.Contains(log[0], "Ada") {
		t.Errorf("the log is %s", log[0])
	}
}

func TestCallReturnsAResultOrNamesTheRuntimeError(t *testing.T) {
	at := func(i int) (int, error) { return Call(func() (int, error) { return []int{7}[i], io.EOF }) }
	if n, err := at(0); n != 7 || err != io.EOF {
		t.Errorf("got %d, %v", n, err)
	}
	if n, err := at(1); n != 0 || !errors.Is(err, ErrPanic) || !strings.Contains(err.Error(), "index out of range") {
		t.Errorf("got %d, %v", n, err)
	}
}
