package importer

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

func tableSource(text string) Source {
	return Source{Name: "table", Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }}
}

func TestEveryFormOfATableGivesTheSameRow(t *testing.T) {
	for _, text := range []string{
		"input,expected_output\nNULL,\" b, c\"\n",
		"Input, \"Expected Output\"\nNULL, \" b, c\"\n",
		"\ufeffMy cases\r\n\r\nINPUT;Expected-Output;\r\n;;\r\nNULL; b, c;\r\n",
		`[{"input": "NULL", "expectedOutput": " b, c"}]`,
		`{"Input": "NULL", "expected_output": " b, c"}`,
	} {
		got := ""
		err := ReadRows(t.Context(), tableSource(text), RowOptions{Columns: []string{"input", "expected_output"}}, func(r Row) error {
			got += string(r.Values["input"]) + string(r.Values["expected_output"])
			return nil
		})
		if want := `"NULL"" b, c"`; got != want || err != nil {
			t.Errorf("%q: got %s, %v, want %s", text, got, err, want)
		}
	}
}

func TestTheColumnDecidesTheOrderOfDayAndMonth(t *testing.T) {
	for _, c := range []struct {
		dates  string
		stated records.DateOrder
		want   string
	}{
		{"04/03/2025 09:30|25/03/2025", 0, "2025-03-04 09:30:00"},
		{"3/4/25 12:30 AM|3/25/25", 0, "2025-03-04 00:30:00"},
		{"4.3.2025, 9:30:15 +01:00|25.3.2025", 0, "2025-03-04 08:30:15"},
		{"Tuesday, March 4th, 2025 at 3:30\u202fPM", 0, "2025-03-04 15:30:00"},
		{"4-Mar-25", 0, "2025-03-04 00:00:00"},
		{"2025/3/4 9:30", records.DayFirst, "2025-03-04 09:30:00"},
		{"3/3/2025", 0, "2025-03-03 00:00:00"},
		{"3/4/2025", records.MonthFirst, "2025-03-04 00:00:00"},
		{"3/4/2025|25 Mar 2025", 0, "no date in its column has a day above 12"},
		{"3/4/2025|3/25/2025|25/3/2025", 0, "both orders"},
	} {
		text := "Text;User ID;Pinned;Expires At;Created At\n"
		for date := range strings.SplitSeq(c.dates, "|") {
			text += "Tea;ada;Yes;12/31/2099;" + date + "\n"
		}
		var items []*input.Item
		problem := func(_, format string, args ...any) { t.Errorf(format, args...) }
		if err := eachItem(t.Context(), tableSource(text), problem, func(it *input.Item, _ *split.Table) { items = append(items, it) }); err != nil {
			t.Fatal(err)
		}
		out := &records.Builder{ColumnOrder: columnOrder(t.Context(), tableSource(text), c.stated)}
		put, err := readMemory(out, items[0], nil)
		got := put.GetSaidAt().AsTime().Format(time.DateTime)
		if err != nil {
			got = err.Error()
		} else if put.Text != "Tea" || put.Metadata["user_id"] != "ada" || !put.GetPinned() || put.ExpiresAt.AsTime().Year() != 2099 {
			t.Errorf("%s: misread as %v", c.dates, put)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.dates, got, c.want)
		}
	}
}

func TestAMemoryKeepsItsDateInEveryZone(t *testing.T) {
	for _, hours := range []int{-8, 0, 1, 14} {
		zone := time.FixedZone("", hours*3600)
		midnight := time.Date(2025, 3, 25, 0, 0, 0, 0, zone).Format(time.RFC3339)
		check := func(it *input.Item, _ *split.Table) {
			put, err := readMemory(&records.Builder{Clock: &records.Clock{Zone: zone}}, it, nil)
			if got := put.GetSaidAt().AsTime(); err != nil || got.Day() != 25 || got.In(zone).Day() != 25 {
				t.Errorf("%s at UTC%+d: got %v, %v", it.Where, hours, got, err)
			}
		}
		text := "Text;User ID;Created At\nTea;ada;2025-03-25\nTea;ada;25.3.2025\nTea;ada;" + midnight + "\n"
		problem := func(_, format string, args ...any) { t.Errorf(format, args...) }
		if err := eachItem(t.Context(), tableSource(text), problem, check); err != nil {
			t.Fatal(err)
		}
	}
}
