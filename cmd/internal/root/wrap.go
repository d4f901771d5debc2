package root

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

const (
	// settingsWidth is the width of a server's help in a pipe, such as to a pager.
	settingsWidth = 100
	// A description that would get fewer than minColumn columns goes below its name, indented by belowIndent.
	minColumn   = 52
	belowIndent = 10
)

var (
	// These match a line of a list up to its description.
	flagEntry    = regexp.MustCompile(`^ +-.*?   *`)
	commandEntry = regexp.MustCompile(`^ +\S+ +`)
	// paragraph matches consecutive lines that are not indented.
	paragraph = regexp.MustCompile(`(?m)^\S.*(?:\n\S.*)*`)
)

// helpWidth returns the number of columns that the help of cmd must fit, or 0 for no limit.
func helpWidth(p *cli.Program, cmd *cobra.Command) int {
	columns, _ := strconv.Atoi(p.Getenv("COLUMNS")) // 0 if it is not set
	width := cmp.Or(p.TerminalWidth(), max(columns, 0))
	if width == 0 && config.HasSettings(cmd) {
		return settingsWidth
	}
	return width
}

// wrapProse refills the paragraphs that are too wide. Indented lines, which are tables or code, keep their layout.
func wrapProse(text string, width int) string {
	return paragraph.ReplaceAllStringFunc(text, func(lines string) string {
		for line := range strings.SplitSeq(lines, "\n") {
			if width > 0 && len(line) > width {
				return fill("", lines, width)
			}
		}
		return lines
	})
}

// wrapList wraps the descriptions in a list. pflag's own wrapping gives up at a word that is wider than its column.
func wrapList(list string, entry *regexp.Regexp, width int) string {
	if width == 0 {
		return list
	}
	var b strings.Builder
	for line := range strings.Lines(list) {
		name := entry.FindString(line)
		description := line[len(name):]
		if width-len(name) < minColumn {
			b.WriteString(strings.TrimRight(name, " ") + "\n")
			name = strings.Repeat(" ", belowIndent)
		}
		b.WriteString(fill(name, description, width) + "\n")
	}
	return b.String()
}

// fill puts the words of text after prefix, and indents further lines as far as that.
func fill(prefix, text string, width int) string {
	var lines []string
	for word := range strings.FieldsSeq(text) {
		last := len(lines) - 1
		if last >= 0 && len(prefix)+len(lines[last])+len(word) < width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return prefix + strings.Join(lines, "\n"+strings.Repeat(" ", len(prefix)))
}
