package derived

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

func TestAReaderDoesNotWaitForADeferrableConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := store.OpenMemory()
		r := rand.New(rand.NewPCG(1, 1))
		write(t, s, r, featureLevel)
		expensive := mirror(2, 1)
		expensive.Deferrable = func() bool { return true }
		x := New(s, hclog.NewNullLogger(), mirror(1, 1), expensive)
		go x.Run(t.Context(), func() <-chan struct{} { return nil })
		synctest.Wait()
		// readAfterWrites reports whether the read of a consumer has brought the expensive one up to date.
		readAfterWrites := func(consumer string) bool {
			write(t, s, r, featureLevel)
			grow(s)
			must(x.Read(t.Context(), consumer, 1)).Close()
			synctest.Wait()
			return must(x.Progress("2")) == 1
		}
		if readAfterWrites("1") {
			t.Error("the reader of another consumer has waited for it")
		}
		if !readAfterWrites("2") {
			t.Error("its own reader has not waited for it")
		}
		readAfterWrites("1")
		<-time.After(delay)
		synctest.Wait()
		if progress := must(x.Progress("2")); progress < 1 {
			t.Errorf("without further writes it stays at %v", progress)
		}
		var caughtUp int
		for range 10 {
			<-time.After(delay / 2)
			if readAfterWrites("1") {
				caughtUp++
			}
		}
		if caughtUp != 2 {
			t.Errorf("it was in %d of ten steps for other readers, want 2", caughtUp)
		}
		wantMirror(t, x, 2, 1)
	})
}
