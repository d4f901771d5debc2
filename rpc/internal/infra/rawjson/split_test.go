package rawjson_test

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// A text that splits into valid values is valid, and joining them gives a valid text again.
func TestSplittingChecksAllButTheValues(t *testing.T) {
	tokens := []string{"[", "]", "{", "}", ",", ",", ":", " ", `"a"`, `"b":`, `"\\"`, `"\""`, `"`, "1", "null", "[]", "{}"}
	random, accepted := rand.New(rand.NewPCG(1, 2)), 0
	invalid := func(value []byte) bool { return !json.Valid(value) }
	for range 100_000 {
		text := ""
		for range random.IntN(6) {
			text += tokens[random.IntN(len(tokens))]
		}
		list := []byte(" [" + text + "]")
		elements, ok := rawjson.SplitArray(list)
		ok = ok && !slices.ContainsFunc(elements, invalid)
		if ok != json.Valid(list) || ok && invalid(rawjson.JoinArray(elements)) {
			t.Fatalf("%s: %q, %v", list, elements, ok)
		}
		object := []byte("{" + text + "} ")
		members, ok := rawjson.SplitObject(object)
		ok = ok && !slices.ContainsFunc(members, func(m rawjson.Member) bool { return invalid(m.Key) || invalid(m.Value) })
		if ok && (invalid(object) || invalid(rawjson.JoinObject(members))) {
			t.Fatalf("%s: %q", object, members)
		}
		if ok && len(members) > 0 {
			accepted++
		}
	}
	if _, ok := rawjson.SplitObject([]byte(`{"a":1,"\u0061":2}`)); ok || accepted == 0 {
		t.Errorf("a repeated name is accepted: %v; %d objects were", ok, accepted)
	}
}
