package improve

// This file chooses the column of a file that has the expected outputs.

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// The names of that column, in descending precedence. Those that match namedReference follow exactColumns.
var (
	exactColumns = []string{"expected_output", "expected", "expected_answer", "ground_truth"}
	vagueColumns = []string{"reference", "ideal"}
	// answerColumns may have the application's own answer, so they come last.
	answerColumns   = []string{"answer", "output", "outputs"}
	expectedColumns = slices.Concat(exactColumns, vagueColumns, answerColumns)
)

// namedReference matches a name such as "Reference answer (v2)", in lower case and without separators.
var namedReference = regexp.MustCompile(`^(gold(en|standard)?|(ground)?truths?|` +
	`(expected|ref(erence)?|gold(en|standard)?|(ground)?truth|gt|correct(ed)?|right|true|ideal|target|desired)+` +
	`(answer|output|response|reply|completion|result)s?)(\(.*\))?$`)

func isNamedReference(name string) bool {
	return namedReference.MatchString(strings.ToLower(withoutSeparators.Replace(strings.Join(strings.Fields(name), ""))))
}

func isExpectedColumn(name string) bool {
	return slices.Contains(expectedColumns, name) || isNamedReference(name)
}

// expectedColumn returns the best of some sorted names, or "".
func expectedColumn(names []string) string {
	references := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !isNamedReference(name) })
	for _, name := range slices.Concat(exactColumns, references, vagueColumns, answerColumns) {
		if slices.Contains(names, name) {
			return name
		}
	}
	return ""
}

// expectedColumnOf reads the header of a file or, if it has none, the names in its rows.
func expectedColumnOf(ctx context.Context, file ItemFile) string {
	options := file.Options
	options.Columns = itemColumns
	names := map[string]bool{}
	size := 0
	_ = importer.ReadRows(ctx, file.Source, options, func(row importer.Row) error { // the import reports the errors
		for _, name := range slices.AppendSeq(slices.Clone(row.Header), maps.Keys(row.Values)) {
			names[name] = true
		}
		size += len(row.JSON)
		if row.Header != nil || names[exactColumns[0]] || size > file.MaxBytes {
			return errors.New("no further row is needed")
		}
		return nil
	})
	return expectedColumn(slices.Sorted(maps.Keys(names)))
}
