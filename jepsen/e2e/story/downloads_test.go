package story

import (
	"cmp"
	"slices"
	"strings"
)

// readDownloads checks that the console's files have the rows and the sums of the command's tables.
func readDownloads(w *world) {
	totals := func(rows []object) object {
		sum := sumColumns(rows)
		sum["rows"] = len(rows)
		return sum
	}
	for _, name := range []string{"calls", "traces", "scores"} {
		path := "/ui/t/" + cmp.Or(w.tenant, "default") + "/download/" + name + "?format=jsonl&kind=all&experiments=1&anyway=1&days=all"
		rows := each(slices.Collect(strings.Lines(w.call("GET", path, ""))), decode)
		w.fields(nil, name+"-download", "table", totals(rows), totals(w.table(name)))
	}
}
