package search

import (
	"sync"
	"testing"
)

func TestTheWordCacheNeverReturnsAnotherWordsTerm(t *testing.T) {
	c := new(wordCache)
	var writers sync.WaitGroup
	for writer := range uint64(4) {
		key := mix(writer+1)<<16 | 7 // all have the same entry
		want := term(mix(key))
		writers.Go(func() {
			for range 20_000 {
				c.put(key, want)
				if got, found := c.get(key); found && got != want {
					t.Errorf("got the term %x, want %x", got, want)
					return
				}
			}
		})
	}
	writers.Wait()
	c.put(7, 42)
	if got, found := c.get(7); !found || got != 42 {
		t.Errorf("after the writers: %x, %v", got, found)
	}
}
