package clitest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

var (
	settingsTable = regexp.MustCompile(`(?m)^\| flag \| environment .*\n(?:\|.*\n)+`)
	// settingVariables matches the end of a flag's help, which names its variables.
	settingVariables = regexp.MustCompile(` \([^()]*[A-Z_]{4}[A-Z0-9_]*\)$`)
	settingVariable  = regexp.MustCompile(`[A-Z][A-Z0-9_]{3,}`)
	// settingCode matches a flag, a URL or a pattern in a flag's help.
	settingCode = regexp.MustCompile(`--[a-z][\w-]+|\S*(?:://|[=\[{*])(?:\S*[^\s,;:])?`)
	zeroUnits   = strings.NewReplacer("h0m0s", "h", "m0s", "m")
)

// TestSettingsReference compares the tables of docs/reference/configuration.md with the flags. make gen runs it with -update.
func TestSettingsReference(t *testing.T) {
	const path = "../../../docs/reference/configuration.md"
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := string(content)
	for _, group := range config.GroupFlags(operate.NewServerCommand(&cli.Program{}).Flags()) {
		_, section, _ := strings.Cut(page, "\n## "+group.Title+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		old := settingsTable.FindString(section)
		if old == "" {
			t.Fatalf("%s has no section %q with a table of flags", path, group.Title)
		}
		table := "| flag | environment | default | meaning |\n|---|---|---|---|\n"
		group.Flags.VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				table += settingRow(f, old) + "\n"
			}
		})
		page = strings.Replace(page, old, table, 1)
	}
	goldenFile(t, path, page)
}

// settingRow returns the row of a flag. It keeps the link that the row has in the old table.
func settingRow(f *pflag.Flag, old string) string {
	code := func(text string) string {
		if text == "" {
			return ""
		}
		return "`" + text + "`"
	}
	_, usage := pflag.UnquoteUsage(f)
	ending := settingVariables.FindString(usage)
	variables := strings.Join(settingVariable.FindAllString(ending, -1), "`, `")
	meaning := escapeMarkdown(settingCode.ReplaceAllStringFunc(strings.TrimSuffix(usage, ending), code))
	linkedRow := regexp.MustCompile(`(?m)^\| ` + code("--"+f.Name) + `.*\]\(([^)]+)\)`)
	if link := linkedRow.FindStringSubmatch(old); link != nil {
		meaning += " ([details](" + link[1] + "))"
	}
	defaultValue := zeroUnits.Replace(strings.Trim(f.DefValue, "[]"))
	return markdownRow(code("--"+f.Name), code(variables), code(defaultValue), meaning)
}
