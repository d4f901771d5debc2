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
	const want = `"2 EUR" under "spend"`
	o := Options{DryRun: true, Strict: true, Meanings: []string{"spend=cost"}}
	if _, err := Import(t.Context(), nil, []Source{{Name: "log.csv", Open: open}}, o); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}
