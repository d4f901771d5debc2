package jsonstream

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestCopyGivesTheValueWithoutSpaces(t *testing.T) {
	for _, text := range []string{
		`{}`, `[]`, ` [ 1 , -2.5e3, true,false , null ] `, `{ "a" : { "b" : [ { } , [ ] ] } , "c":"d" }`, `"\u00e9\n\"\\\/ é"`, `""`, ` 0 `,
		`{"a":"` + strings.Repeat("x", 3*bufferBytes) + `\n"}`,
	} {
		var want bytes.Buffer
		if err := json.Compact(&want, []byte(text)); err != nil {
			t.Fatal(err)
		}
		for _, in := range []io.Reader{strings.NewReader(text), iotest.HalfReader(strings.NewReader(text)), iotest.DataErrReader(strings.NewReader(text))} {
			r := NewReader(in)
			got, err := r.Value(len(text))
			if err == nil {
				err = r.End()
			}
			if err != nil || string(got) != want.String() {
				t.Errorf("%.80s: got %.80s, %v", text, got, err)
			}
		}
	}
}

func TestWhatIsNoJSONIsRefused(t *testing.T) {
	for _, text := range []string{
		``, ` `, `{`, `[`, `[1,]`, `[,1]`, `[1 2]`, `{"a"}`, `{"a":}`, `{"a":1,}`, `{,"a":1}`, `{a:1}`, `{"a":1]`, `"a`, `"\x"`, `"\u12g4"`, `"\u1`, "\"\n\"", "\"a\x00\"", "{\"\x00\":1}",
		`tru`, `01`, `1.`, `nul`, `}`, `]`, `:`, `"a" "b"`, `{"a":1}}`, strings.Repeat("[", 2*maxDepth) + strings.Repeat("]", 2*maxDepth), strings.Repeat("1", 2*maxNameBytes),
	} {
		r := NewReader(strings.NewReader(text))
		err := r.Copy(io.Discard)
		if err == nil {
			err = r.End()
		}
		if !errors.Is(err, ErrSyntax) {
			t.Errorf("%.80s: %v", text, err)
		}
	}
}

func TestLimitsHold(t *testing.T) {
	r := NewReader(strings.NewReader(`"12345"`))
	if _, err := r.Value(6); !errors.Is(err, ErrTooLarge) {
		t.Error(err)
	}
	r = NewReader(strings.NewReader(`{"` + strings.Repeat("n", 2*maxNameBytes) + `":1}`))
	if err := r.Copy(io.Discard); !errors.Is(err, ErrTooLarge) {
		t.Error(err)
	}
}

func TestTextsAreStreams(t *testing.T) {
	long := strings.Repeat("QUJD", bufferBytes)
	r := NewReader(strings.NewReader(`{"a": [1, "` + long + `\/\u002b\u003D", 2], "b": 3}`))
	if err := r.Object(); err != nil {
		t.Fatal(err)
	}
	if name, more, err := r.Member(); name != "a" || !more || err != nil {
		t.Fatal(name, more, err)
	}
	if err := r.Array(); err != nil {
		t.Fatal(err)
	}
	var got []byte
	for i := 0; ; i++ {
		more, err := r.Element()
		if err != nil {
			t.Fatal(err)
		}
		if !more {
			break
		}
		if i != 1 {
			if err := r.Copy(io.Discard); err != nil {
				t.Fatal(err)
			}
			continue
		}
		text, err := r.Text()
		if err != nil {
			t.Fatal(err)
		}
		if got, err = io.ReadAll(text); err != nil {
			t.Fatal(err)
		}
	}
	if string(got) != long+"/+=" {
		t.Errorf("got %d bytes", len(got))
	}
	var b int
	if name, _, err := r.Member(); name != "b" || err != nil {
		t.Fatal(name, err)
	}
	if err := r.Decode(&b, 10); b != 3 || err != nil {
		t.Error(b, err)
	}
	if _, more, err := r.Member(); more || err != nil {
		t.Error(more, err)
	}
	for _, text := range []string{`"abc`, `"é\u00e9"`, "\"\x01\"", `5`} {
		r := NewReader(strings.NewReader(text))
		in, err := r.Text()
		if err == nil {
			_, err = io.ReadAll(in)
		}
		if !errors.Is(err, ErrSyntax) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// FuzzCopy holds Copy against encoding/json.
func FuzzCopy(f *testing.F) {
	for _, text := range []string{`{"a":[1,2.5,"\u00e9",{}]}`, `[[],{"b":null}]`, `"\ud800"`, `-0`, "[1,2", "{\"a\":\"\x80\"}"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		r := NewReader(bytes.NewReader(text))
		got, err := r.Value(len(text) * 6)
		if err == nil {
			err = r.End()
		}
		if err != nil {
			if !errors.Is(err, ErrSyntax) && !errors.Is(err, ErrTooLarge) {
				t.Fatalf("%q: %v", text, err)
			}
			if json.Valid(text) && len(text) < maxDepth {
				t.Fatalf("%q is JSON: %v", text, err)
			}
			return
		}
		if !json.Valid(text) { // values would not do: a number of 400 digits is JSON, and no float64
			t.Fatalf("%q is taken", text)
		}
		if !json.Valid(got) {
			t.Fatalf("%q became %q", text, got)
		}
	})
}
