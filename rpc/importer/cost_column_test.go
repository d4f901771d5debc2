package importer

import (
	"io"
	"strings"
	"testing"
)

func TestCostColumnRefusals(t *testing.T) {
	open := func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader("prompt,response,spend\nWhy?,So.,2 EUR\n")), nil
	}
	for asCalls, want := range map[bool]string{false: "needs --as-calls", true: `"2 EUR" under "spend"`} {
		o := Options{DryRun: true, Strict: true, AsCalls: asCalls, Meanings: []string{"spend=cost"}}
		if _, err := Import(t.Context(), nil, []Source{{Name: "log.csv", Open: open}}, o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
