package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

// NextPageText ends a table with the flag for its next page, if there is one.
func NextPageText(token string) string {
	if token == "" {
		return ""
	}
	return "\nmore: --page-token " + render.Sanitize(token) + "\n"
}

// InstantText formats a timestamp. It returns "" for an unset one.
func InstantText(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().UTC().Format(time.RFC3339Nano)
}

// FormatUint formats a number in decimal.
func FormatUint(n uint64) string { return strconv.FormatUint(n, 10) }

// PrintSecret is a command that prints a new random secret.
func (p *Program) PrintSecret(*cobra.Command, []string) error {
	p.Started = true
	secret, err := setting.NewSecret()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(p.Stdout, secret)
	return err
}

// CountIfAny is a table field that is left out if the count is 0.
func CountIfAny(n int64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

// BarWidth is the width of a progress bar without its labels, in columns.
const BarWidth = 30

// PrintWarnings writes warnings to standard error, with control characters escaped.
func (c *Call) PrintWarnings(warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(c.Stderr, "warning:", render.Sanitize(warning))
	}
}

// WarnIfFormatName warns if the file that --output names looks like a format, which that flag takes in most commands.
func (c *Call) WarnIfFormatName(file string) {
	switch strings.ToLower(file) {
	case "table", "json", "jsonl", "yaml", "csv", "parquet", "markdown":
		c.PrintWarnings([]string{"-o names a file here, not a format: writing to ./" + file})
	}
}

// PageText says how many of all results a table shows, and how to get the rest.
func PageText(shown int, total int64, atLeast bool, next string) string {
	more := ""
	if atLeast {
		more = "at least "
	}
	line := fmt.Sprintf("%d of %s%d", shown, more, total)
	if next != "" {
		line += "; continue with --page-token " + render.Sanitize(next)
	}
	return line
}

// Deleted confirms a deletion.
func (c *Call) Deleted(what, id string) error {
	return c.Out.ShowValue(map[string]string{"deleted": id}, func() string { return "deleted " + what + " " + render.Sanitize(id) })
}
