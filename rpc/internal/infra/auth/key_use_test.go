package auth

import (
	"testing"
	"time"
)

func TestOnlyActiveKeysInUseAreExpiring(t *testing.T) {
	const week = 7 * 24 * time.Hour
	f := newFixture(t, Config{Required: true})
	use := func(key string) {
		t.Helper()
		if _, err := f.bearer(t, key); err != nil {
			t.Fatal(err)
		}
	}
	idle, _ := f.addKey(Writer, week)
	use(idle)
	f.now = f.now.Add(keyUseWindow)
	used, want := f.addKey(Writer, week)
	permanent, _ := f.addKey(Writer, 0)
	expired, _ := f.addKey(Writer, time.Minute)
	revoked, revokedRow := f.addKey(Writer, week)
	guessed, _ := f.addKey(Writer, week)
	for _, key := range []string{used, permanent, expired, revoked} {
		use(key)
	}
	if _, err := f.bearer(t, guessed[:len(guessed)-1]+"x"); err == nil {
		t.Fatal("a wrong secret was accepted")
	}
	revokedRow.Revoked = 1
	f.now = f.now.Add(time.Hour)
	if got, err := f.ExpiringKeys(); err != nil || len(got) != 1 || got[0] != want {
		t.Errorf("got %v, %v; want only %s", got, err, want.Name)
	}
}
