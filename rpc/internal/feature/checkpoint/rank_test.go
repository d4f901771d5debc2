package checkpoint

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestAGreaterIDNeverHasASmallerRank(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	const uuid, others = "1f0a9b3c-77de-6f00-8001-0123456789ab", "\x00,-./09:`afg\xff"
	var ids []string
	for range 5000 {
		id := []byte(uuid[:random.IntN(len(uuid))+1])
		for range random.IntN(3) {
			id[random.IntN(len(id))] = others[random.IntN(len(others))]
		}
		ids = append(ids, string(id))
	}
	slices.Sort(ids)
	for i := 1; i < len(ids); i++ {
		if rank(ids[i]) < rank(ids[i-1]) {
			t.Fatalf("%q has a smaller rank than %q", ids[i], ids[i-1])
		}
	}
	if got := rank(uuid); got != 0x1f0a9b3c77de6f00 {
		t.Errorf("the rank of a UUID is %x, want its first 16 digits", got)
	}
}
