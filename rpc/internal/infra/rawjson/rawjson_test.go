package rawjson

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"testing"
	"unicode/utf8"
)

// FuzzAgreesWithEncodingJSON also checks that invalid text causes no panic.
func FuzzAgreesWithEncodingJSON(f *testing.F) {
	for _, seed := range []string{
		`{"a\"": "\\", "b" : [1, {"c": "]}\\\""}], "a\"": null,"":-1.5e3}`, "[ true,\n\"\\ud800\" ,[[]],{} ]", `{"a`, `["\`, `{"a":`, `[`, `"`,
		`"\ud83d\ude42\ud83d\u0041\udc00\u00e9\b\f\n\r\t\/\\\""`, `"\u12"`,
	} {
		f.Add([]byte(seed))
	}
	same := func(a, b json.RawMessage) bool { return bytes.Equal(a, b) }
	f.Fuzz(func(t *testing.T, raw []byte) {
		raw = bytes.TrimSpace(raw)
		members, elements := maps.Collect(Members(raw)), slices.Collect(Elements(raw))
		var object map[string]json.RawMessage
		if utf8.Valid(raw) && json.Unmarshal(raw, &object) == nil && !maps.EqualFunc(members, object, same) {
			t.Errorf("members of %s: got %s, want %s", raw, members, object)
		}
		var want string
		if got, _ := String(raw); utf8.Valid(raw) && json.Unmarshal(raw, &want) == nil && got != want {
			t.Errorf("string %s: got %q, want %q", raw, got, want)
		}
		var list []json.RawMessage
		if json.Unmarshal(raw, &list) == nil && !slices.EqualFunc(elements, list, same) {
			t.Errorf("elements of %s: got %s, want %s", raw, elements, list)
		}
	})
}

// Senders cut long values off and write NaN, and the masking of credentials decodes strings that are not quite JSON.
func TestInvalidValuesAreStillRead(t *testing.T) {
	members := maps.Collect(Members([]byte(`{"score": NaN, "messages": ["Where is it?", "It wa`)))
	if got := slices.Collect(Elements(members["messages"])); len(got) != 2 || string(got[0]) != `"Where is it?"` {
		t.Errorf("got the messages %s, want the whole one and the rest", got)
	}
	if got, ok := SplitArray([]byte(`[{"score": NaN}, {}]`)); !ok || len(got) != 2 {
		t.Errorf("got the elements %s and %v, want both", got, ok)
	}
	if got, _ := String([]byte("\"a\n\xff\\u0041\"")); got != "a\n\xffA" {
		t.Errorf("got %q, want the line break and the invalid byte as they are", got)
	}
}
