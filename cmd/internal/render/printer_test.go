package render

import "testing"

func TestYAMLKeepsTypesAndOrder(t *testing.T) {
	got, err := toYAML([]byte(`{"z":"0.10","a":0.10,"t":true,"none":null,"l":[{"x":1},[]],"o":{},"s":"line\nbreak","yes":"no","k\u202e":""}`))
	want := "z: \"0.10\"\na: 0.10\nt: true\nnone: null\nl:\n  - x: 1\n  - []\no: {}\ns: |-\n  line\n  break\n\"yes\": \"no\"\n\"k\\u202e\": \"\"\n"
	if err != nil || got != want {
		t.Errorf("%v: got\n%s\nwant\n%s", err, got, want)
	}
	for _, broken := range []string{"", "{", `{"a":`, "[1,"} {
		if _, err := toYAML([]byte(broken)); err == nil {
			t.Errorf("%q: accepted", broken)
		}
	}
}
