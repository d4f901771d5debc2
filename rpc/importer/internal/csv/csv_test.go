package csv

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"
)

func TestCSVRecords(t *testing.T) {
	tests := []struct{ name, text, want string }{
		{"plain", "a,b\nc,d", `1["a" "b"] 2["c" "d"]`},
		{"line breaks stay as they are", "\"a\r\nb\nc\rd\",\"e\r\"\r\nf,g\r\n", `1["a\r\nb\nc\rd" "e\r"] 4["f" "g"]`},
		{"quotes", `"a""b","""",a"b` + "\n" + `"",`, `1["a\"b" "\"" "a\"b"] 2["" ""]`},
		{"empty lines", "\n\r\na\n\n", `3["a"]`},
		{"empty file", "", ``},
		{"ends in a comma", "a,", `1["a" ""]`},
		{"return without line feed", "a\rb,c\r", `1["a\rb" "c\r"]`},
		{"text behind quotes", "\"a\"b,c\nd,e", `1!text follows a quoted field 2["d" "e"]`},
		{"open quotes", "a,\"b\nc,d", `1!a quoted field does not end`},
		{"a long field", "a,\"" + strings.Repeat("\n", maxRecordBytes+1) + "\"\nb,c", fmt.Sprintf(`1!the record is longer than 8388608 bytes %d["b" "c"]`, maxRecordBytes+3)},
		{"many fields", strings.Repeat(",", maxRecordBytes/fieldBytes+1) + "\nb,c", `1!the record is longer than 8388608 bytes 2["b" "c"]`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := &Reader{In: bufio.NewReader(strings.NewReader(tt.text)), Comma: ','}
			var got []string
			for {
				record, line, err := in.Next()
				if errors.Is(err, io.EOF) {
					break
				}
				if err != nil {
					got = append(got, fmt.Sprintf("%d!%v", line, err))
					continue
				}
				got = append(got, fmt.Sprintf("%d%q", line, record))
			}
			if diff := cmp.Diff(tt.want, strings.Join(got, " ")); diff != "" {
				t.Errorf("records (-want +got):\n%s", diff)
			}
		})
	}
	if _, _, err := (&Reader{In: bufio.NewReader(iotest.ErrReader(io.ErrClosedPipe))}).Next(); err == nil ||
		errors.Is(err, io.EOF) {
		t.Errorf("a disk that fails: %v", err)
	}
}
