package main

import (
	"fmt"
	"go/format"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
)

// writeRetryLists writes the x-retry class of each operation into the Go, Python and TypeScript clients below dir.
func writeRetryLists(dir string, doc *openapi3.T) error {
	calls := map[string]bool{}
	routes := map[any][]string{}
	for path, item := range doc.Paths.Map() {
		for verb, op := range item.Operations() {
			class := op.Extensions["x-retry"]
			if verb != http.MethodGet {
				routes[class] = append(routes[class], verb+" "+path)
			} else if class != "read" { // the HTTP clients repeat every GET
				return fmt.Errorf("GET %s: its call is %s in methods.txt, want read", path, class)
			}
			if class == "read" || class == "keyed" {
				calls[fmt.Sprintf("%q: %s,\n", op.Extensions["x-grpc-method"], goKind(op))] = true
			}
		}
	}
	goList, err := format.Source(fmt.Appendf(nil, "// %s\n\npackage client\n\nvar kinds = map[string]kind{\n%s}\n",
		generatedNotice, strings.Join(slices.Sorted(maps.Keys(calls)), "")))
	if err != nil {
		return err
	}
	writes := slices.Concat(routes["keyed"], routes["upsert"])
	for name, content := range map[string]string{
		"kinds.go": string(goList),
		"python/src/memory_graph/_routes.py": fmt.Sprintf("# %s\n\nREAD_ROUTES = [\n%s]\nWRITE_ROUTES = [\n%s]\n",
			generatedNotice, listItems("    ", routes["read"]), listItems("    ", writes)),
		"typescript/src/routes.ts": fmt.Sprintf("// %s\n\nexport const readRoutes = [\n%s];\nexport const writeRoutes = [\n%s];\n",
			generatedNotice, listItems("  ", routes["read"]), listItems("  ", writes)),
	} {
		if err := writeFile(filepath.Join(dir, name), content); err != nil {
			return err
		}
	}
	return nil
}

// goKind names the constant of rpc/client for an operation that may be repeated.
func goKind(op *openapi3.Operation) string {
	resumes := func(p *openapi3.ParameterRef) bool { return strings.HasSuffix(p.Ref, "/Last-Event-ID") }
	switch {
	case op.Extensions["x-retry"] == "keyed":
		return "writes"
	case op.Responses.Status(http.StatusOK).Value.Content[ndjsonType] == nil:
		return "reads"
	case slices.ContainsFunc(op.Parameters, resumes):
		return "feeds"
	default:
		return "readStreams"
	}
}

func listItems(indent string, items []string) string {
	var b strings.Builder
	for _, item := range slices.Sorted(slices.Values(items)) {
		fmt.Fprintf(&b, "%s%q,\n", indent, item)
	}
	return b.String()
}
