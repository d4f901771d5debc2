package python

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestParseCall(t *testing.T) {
	tests := []struct{ text, name, want string }{
		{`f()`, "f", `{}`},
		{` a.b.c ( ) `, "a.b.c", `{}`},
		{`f(x='a', y = "b",)`, "f", `{"x":"a","y":"b"}`},
		{`f('a', 2)`, "f", `{"first":"a","second":2}`},
		{`f('a', second=2)`, "f", `{"first":"a","second":2}`},
		{`f('a', first=2)`, "", ``},
		{`f(1, 2, 3)`, "f", `{"args":[1,2,3]}`},
		{`f(1, 2, 3, args=4)`, "", ``},
		{`f(x=1, 2)`, "", ``},
		{`f(a=1, a=1)`, "", ``},
		{`f(a=[1, -2.50, 1e5, 1_000, +3, .5, 1., []], b=(), c=(1,), d=(1), e={'k': {"n": None}, "z": True}, g=False)`, "f",
			`{"a":[1,-2.50,1e5,1000,3,0.5,1,[]],"b":[],"c":[1],"d":1,"e":{"k":{"n":null},"z":true},"g":false}`},
		{`f(a='it\'s', b="\"", c='\n\t\\', d='\d', e='\x41\u00e9\U0001F600', g='''x'y
z''', h='a' "b", i='<&>ü')`, "f", `{"a":"it's","b":"\"","c":"\n\t\\","d":"\\d","e":"Aé😀","g":"x'y\nz","h":"ab","i":"<&>ü"}`},
		{"f(a='\\\nb')", "f", `{"a":"b"}`},
		{`f(a='\ud83d')`, "", ``}, {`f(a='\N{DASH}')`, "", ``}, {`f(a='\01')`, "", ``}, {`f(a='\x4')`, "", ``}, {`f(a='\`, "", ``},
		{`f(a='open)`, "", ``}, {"f(a='line\nbreak')", "", ``}, {`f(a=g(1))`, "", ``}, {`f(a=b)`, "", ``}, {`f(a=1+2)`, "", ``},
		{`f(a={1: 2})`, "", ``}, {`f(a={'b'})`, "", ``}, {`f(a=0x1)`, "", ``}, {`f(a=1-2)`, "", ``}, {`f(a==1)`, "", ``}, {`f(a=[1 2])`, "", ``},
		{`f(a={'b': 1 'c': 2})`, "", ``}, {`f(a`, "", ``}, {`f(a=1) or 2`, "", ``}, {`(a)`, "", ``}, {`1f()`, "", ``}, {`f.()`, "", ``}, {``, "", ``},
		{`f(a=` + strings.Repeat("[", 200) + strings.Repeat("]", 200) + `)`, "", ``},
	}
	for _, tt := range tests {
		call, err := ParseCall(tt.text)
		got, ok := "", false
		if err == nil {
			got, ok = call.Arguments([]string{"first", "second"})
		}
		if ok != (tt.name != "") || ok && (call.Name != tt.name || got != tt.want) {
			t.Errorf("%s: got %s %s, %v; want %s %s", tt.text, call.Name, got, err, tt.name, tt.want)
		}
		if ok && !json.Valid([]byte(got)) {
			t.Errorf("%s: %s is no JSON", tt.text, got)
		}
	}
}
