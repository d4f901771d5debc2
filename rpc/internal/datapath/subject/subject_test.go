package subject

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

func TestKeyedDigestsAreStableAndSeparate(t *testing.T) {
	d := Digester{Tenant: 1}
	sum := d.Sum("subject", "a", "bc")
	if got := fmt.Sprintf("%x", sum[:8]); got != "90b5427cdfe71fbe" {
		t.Errorf("the digest begins with %s: stored digests would no longer match", got)
	}
	for name, other := range map[string][]byte{
		"parts": d.Sum("subject", "ab", "c"), "domain": d.Sum("other", "a", "bc"),
		"tenant": Digester{Tenant: 2}.Sum("subject", "a", "bc"), "key": Digester{[32]byte{1}, 1}.Sum("subject", "a", "bc"),
	} {
		if bytes.Equal(sum, other) {
			t.Errorf("the digest does not depend on the %s", name)
		}
	}
}

func TestSeveralValuesOfAKey(t *testing.T) {
	d := Digester{Tenant: 1}
	for _, kept := range []string{"ann@example.com", "[mail]"} {
		metadata, digests := map[string]string{"user": kept}, ""
		for i, sent := range []string{"ann@example.com", "ann@example.com", "ben@example.com"} {
			digests = d.Add(digests, map[string]string{"user": sent, "turn": fmt.Sprint(i)}, metadata)
			if got := d.HasSeveral(d.resolve(metadata, slices.Collect(Each(digests))), digests, "user"); got != (i == 2) {
				t.Errorf("stored as %s, after call %d: %v", kept, i, got)
			}
		}
	}
}
