package start

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// MaxProblems is how many problems an import lists, and MaxOfFile how many of them may be from one file of several, so
// that one unreadable file does not hide the problems of the others.
const MaxProblems, MaxOfFile = 20, 5

// importFlags holds the flags of `import`.
type importFlags struct {
	format    string
	encoding  string
	dateOrder string
	timezone  string
	asCalls   bool
	dryRun    bool
	strict    bool
	follow    bool
	namespace []string
	columns   []string
	// withoutPlugins is for exports: their records have passed the plugins once.
	withoutPlugins bool
	includeErased  bool
}

func newImportCommand(p *cli.Program) *cobra.Command {
	var f importFlags
	var names []string
	for _, n := range importer.Formats() {
		names = append(names, string(n))
	}
	return p.Client(cli.Verb{
		Use: "import PATH…", Short: "Import an export, or logs written by other programs", Args: cobra.MinimumNArgs(1), Kind: cli.Upload,
		Long: `Import files written by memory-graph export, chat files, session logs, trajectories, traces, memories and prompt
collections. The format of each file and item is detected from its content. A directory is searched
recursively for .json, .jsonl, .ndjson, .traj, .csv, .tsv, .yaml, .zip and .eval files, including those compressed
with gzip or zstd; - is standard input. Importing a file again adds only what is new in it, and completes an
interrupted import. With --follow the command keeps running and imports files as they appear and grow.

Unreadable files and records, and records that conflict with a stored one, are reported and skipped. Symbolic
links to files are followed; links to directories inside a directory are reported and skipped. --verbose
reports every problem instead of only the first few. A warning names the keys whose text or token counts were not
understood. The exit code is 1 if nothing usable was found.

What was erased, and a memory that was deleted, is skipped unless the file dates it after that.`,
		Example: `  memory-graph import chats.jsonl
  memory-graph import --as-calls history.jsonl
  memory-graph import --without-plugins graph.jsonl.gz
  memory-graph import runs/ more.json.gz -o json
  curl -s https://example.com/chat.json | memory-graph import -
  memory-graph import --follow ~/.claude/projects
  memory-graph import --dry-run runs/`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&f.format, "format", names[0], "one of "+strings.Join(names, ", "))
			cmd.Flags().StringVar(&f.encoding, "encoding", "", "character encoding of files without a byte order mark, such as windows-1252 (default UTF-8)")
			cmd.Flags().StringVar(&f.dateOrder, "date-order", "", "dmy or mdy, for dates such as 03/04/2026 (default: as the other dates of the column)")
			cmd.Flags().StringVar(&f.timezone, "timezone", "", "time zone for times without one: Europe/Berlin, Local or +01:00 (default UTC)")
			cmd.Flags().StringArrayVar(&f.columns, "column", nil,
				"NAME=MEANING: read a column as user, time, conversation, role, text, prompt, answer, model, latency_s, latency_ms, "+
					"cost (USD) or memory; may be repeated")
			cmd.Flags().BoolVar(&f.asCalls, "as-calls", false,
				"the files are your application's own history: a chat joins the session whose key is its id, even if that begins differently")
			cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "parse and count the records without sending them")
			cmd.Flags().BoolVar(&f.follow, "follow", false, "keep importing new and growing files until interrupted")
			cmd.Flags().BoolVar(&f.strict, "strict", false, "fail at the first record that is unreadable or refused, and at the first warning")
			cmd.Flags().BoolVar(&f.withoutPlugins, "without-plugins", false, "bypass the server's plugins; meant for exports, whose records have already passed them")
			cmd.Flags().BoolVar(&f.includeErased, "include-erased", false, "also store what was erased, and deleted memories, as for a user who has returned")
			cli.AddNamespaceFlag(cmd, &f.namespace, "prefix for the namespaces of a file of memories; {user_id} stands for that entry of each record")
			setting.SetChoices(cmd, "format", names...)
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error { return importPaths(ctx, c, f, args) },
	})
}

func importPaths(ctx context.Context, c *cli.Call, f importFlags, paths []string) error {
	format, err := importer.ParseFormat(f.format)
	if err != nil {
		return cli.UsageError{Err: err}
	}
	zone, err := parseTimezone(f.timezone)
	if err := cmp.Or(err, importer.CheckMeanings(f.columns)); err != nil {
		return cli.UsageError{Err: err}
	}
	options := importer.Options{
		Format: format, Timezone: zone, Encoding: f.encoding, DateOrder: f.dateOrder,
		DryRun: f.dryRun, Strict: f.strict, WithoutPlugins: f.withoutPlugins, Graph: c.Graph,
		Memories: c.Conn, Namespace: f.namespace, Meanings: f.columns, AsCalls: f.asCalls, IncludeErased: f.includeErased,
	}
	return UntilInterrupted(ctx, func() error {
		if f.follow {
			return followPaths(ctx, c, paths, options)
		}
		return importOnce(ctx, c, paths, options)
	})
}

func importOnce(ctx context.Context, c *cli.Call, paths []string, options importer.Options) (err error) {
	sources, done, err := importer.Sources(paths, interruptibleReader{ctx, c.Stdin})
	defer func() { err = errors.Join(err, done()) }()
	if err != nil {
		return err
	}
	if len(sources) == 0 { // those that cannot be read are among them
		return fmt.Errorf("%s: contains no .json, .jsonl, .ndjson, .traj, .csv, .tsv, .yaml, .zip or .eval file", strings.Join(paths, ", "))
	}
	var first string
	var problems, warnings int
	var items atomic.Int64 // the sender reports problems from its own goroutine
	var namesColumn bool
	notes := map[string]int{} // by label
	listed := 0
	ofFile := map[string]int{}
	most := MaxProblems
	if len(sources) > 1 {
		most = MaxOfFile
	}
	progress, finish := progress(c, sources)
	options.Progress = progress
	var previous importer.Problem
	options.Problem = func(p importer.Problem) {
		problems++
		ofFile[p.Source]++
		// Before anything was read, equal problems have one cause, such as the header of a table.
		isRepeat := items.Load() == 0 && p.Source == previous.Source && p.Reason == previous.Reason
		previous = p
		fits := listed < MaxProblems && ofFile[p.Source] <= most
		if c.Verbose || fits && !isRepeat {
			listed++
			printProblem(c, p)
		}
	}
	options.Note = func(n importer.Note) {
		label := labelOf(n)
		notes[label]++
		namesColumn = namesColumn || n.Kind == importer.KindColumns
		if notes[label] <= MaxProblems || c.Verbose {
			printNote(c, n)
		}
	}
	options.Warning = func(p importer.Problem) {
		warnings++
		if warnings <= MaxProblems || c.Verbose {
			printImportWarning(c, p)
		}
	}
	options.Item = func(string, importer.Format) { items.Add(1) }
	options.Session = func(id string) { first = cmp.Or(first, id) }
	summary, err := importer.Import(ctx, c.Transfer, sources, options)
	finish()
	if problems > listed {
		fmt.Fprintf(c.Stderr, "skipped: %d more; --verbose lists all\n", problems-listed)
	}
	if warnings > MaxProblems && !c.Verbose {
		fmt.Fprintf(c.Stderr, "warning: %d more; --verbose lists all\n", warnings-MaxProblems)
	}
	if more := notes["omitted"] - MaxProblems; more > 0 && !c.Verbose {
		fmt.Fprintf(c.Stderr, "omitted: parts of %s\n", plural.Count(more, "more file"))
	}
	if more := notes["note"] - MaxProblems; more > 0 && !c.Verbose {
		fmt.Fprintf(c.Stderr, "note: %d more on credentials; --verbose lists all\n", more)
	}
	_, sentNothing := errors.AsType[importer.UnreadableError](err)
	isWhole := err == nil || sentNothing
	shown := c.Out.ShowValue(summary, func() string { return importText(summary, first, options.DryRun, isWhole) })
	if err != nil {
		return errors.Join(err, shown)
	}
	if err := checkFound(summary, items.Load(), namesColumn); err != nil {
		return fmt.Errorf("%s: %w", strings.Join(paths, ", "), err)
	}
	return shown
}

// checkFound fails if an import has read nothing usable. namesColumn says that a note has advised --column.
func checkFound(s importer.Summary, items int64, namesColumn bool) error {
	hasNoRecords := s.Records()+s.FilesAlreadyImported+s.SkippedErased+s.SkippedExpired == 0
	switch {
	case hasNoRecords && namesColumn:
		return errors.New("nothing found; name its columns with --column")
	case hasNoRecords && (items == 0 || s.Skipped > 0):
		return fmt.Errorf("nothing found; formats are %v", importer.Formats())
	case items > 0 && s.EmptyItems >= items:
		return errors.New("nothing usable found: no prompt or answer has text")
	}
	return nil
}

func printImportWarning(c *cli.Call, p importer.Problem) {
	fmt.Fprintf(c.Stderr, "warning: %s\n", render.Sanitize(p.String()))
}

func printProblem(c *cli.Call, p importer.Problem) {
	fmt.Fprintf(c.Stderr, "skipped: %s\n", render.Sanitize(p.String()))
}

func printNote(c *cli.Call, n importer.Note) {
	fmt.Fprintf(c.Stderr, "%s: %s\n", labelOf(n), render.Sanitize(n.String()))
}

// labelOf returns the word before a note. Scripts may rely on "omitted" for all notes but those on credentials.
func labelOf(n importer.Note) string {
	if n.Kind == importer.KindCredentials {
		return "note"
	}
	return "omitted"
}

// progress returns a callback that shows the bytes read as a progress bar on a terminal, and a function that ends the
// bar.
func progress(c *cli.Call, sources []importer.Source) (report func(int), finish func()) {
	if !c.ProgressOnTerminal() {
		return nil, func() {}
	}
	var total int64
	for _, s := range sources {
		total += s.Size
	}
	bar := progressbar.NewOptions64(total, progressbar.OptionSetWriter(c.Stderr), progressbar.OptionSetDescription("importing"),
		progressbar.OptionShowBytes(true), progressbar.OptionClearOnFinish(), progressbar.OptionSetWidth(cli.BarWidth))
	// A failure to draw the bar must not stop the import.
	return func(n int) { _ = bar.Add(n) }, func() { _ = bar.Finish() }
}

func importText(s importer.Summary, first string, dryRun, whole bool) string {
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	tools := number(s.ToolInvocations)
	if s.FailedToolInvocations > 0 {
		tools += fmt.Sprintf(" (%d failed)", s.FailedToolInvocations)
	}
	text := render.Fields("files", number(s.Files), "sessions", number(s.Sessions), "prompts", number(s.Prompts), "responses", number(s.Responses),
		"tool invocations", tools, "templates", number(s.Templates), "agents", number(s.Agents), "memories", cli.CountIfAny(s.Memories),
		"scores", cli.CountIfAny(s.Scores), "edges", number(s.Edges), "skipped", number(s.Skipped), "warnings", cli.CountIfAny(s.Warnings))
	if dryRun {
		return text + "nothing was sent (--dry-run)"
	}
	text += fmt.Sprintf("%s created, %d already existed", plural.Count(s.Created, "record"), s.Unchanged)
	if s.Updated > 0 {
		text += fmt.Sprintf(", %d completed", s.Updated)
	}
	if s.SkippedMemories > 0 {
		text += fmt.Sprintf(", %s not stored", plural.Count(s.SkippedMemories, "memory"))
	}
	if s.FilesAlreadyImported > 0 {
		text += fmt.Sprintf("; %s %s imported by an earlier release", plural.Count(s.FilesAlreadyImported, "file"),
			plural.Choose(s.FilesAlreadyImported, "was", "were"))
	}
	if !whole {
		return text + ", as far as the server confirmed; run the import again to complete it"
	}
	if s.SkippedErased > 0 {
		text += "\nwhat was erased or deleted is not stored again; for a user who has returned, pass --include-erased"
	}
	if first != "" {
		text += "\nview a session: memory-graph session show " + first
	}
	return text
}
