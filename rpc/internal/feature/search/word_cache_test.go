package search

import (
	"slices"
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

func TestTheWordCacheReturnsAListWholeOrNotAtAll(t *testing.T) {
	c := new(wordCache)
	for _, want := range [][]term{nil, {1 << 8}, {1 << 8, 2 << 8, 3 << 8}} {
		c.putList(7, want)
		if got, found := c.getList(nil, 7); !found || !slices.Equal(got, want) {
			t.Errorf("got %x, %v, want %x", got, found, want)
		}
	}
	c.put(1<<16+7+2*listStride, 42) // another word takes the entry of the last term
	if got, found := c.getList(nil, 7); found {
		t.Errorf("got the incomplete list %x", got)
	}
}
