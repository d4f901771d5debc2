package administer

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/investigate"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/tablefile"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
)

// ExportFlags holds the flags of `export`.
type ExportFlags struct {
	sessions []string
	since    string
	subject  string
	user     string
	file     string
	format   string
	// includeArchives restores archived sessions first. omitArchives accepts an export without their contents.
	includeArchives, omitArchives bool
}

func newExportCommand(p *cli.Program) *cobra.Command {
	var f ExportFlags
	var table investigate.TableFlags
	return p.Client(cli.Verb{
		Use: "export", Short: "Export the graph as JSON Lines, a person's data as text, or a table for analysis", Args: cobra.NoArgs, Kind: cli.Download,
		Long: `Export sessions, nodes and edges with their ids, timestamps and counters, one JSON value per line: a header,
agents and templates, each session, and a trailer with totals. memory-graph import recreates the same graph
from it. The export is a consistent snapshot, even while writes continue. Selected sessions come with the agents
and templates that they use.

An archived session is exported without its contents, unless --include-archives restores it first. An export of a
--user, --subject or --session that lacks such contents is written, but exits with 1. So does that of a --user or
--subject if it leaves out a session with several users, which it names.

A file whose name ends in .gz is compressed. A file appears only when it is complete. Output to a pipe or a
terminal is first buffered in a temporary file, so a slow reader cannot time out; TMPDIR needs space for the
whole export.

--format markdown writes the conversations, memories and scores of a --user, --subject or --session as text that
a person can read. It has no system prompts, tools, spans or calls of judges, and cannot be imported.
With -o NAME.md, the photos, documents and audio of the messages are saved in a new directory, NAME-files.

--table writes one row for each call, trace, span or score, as Parquet, CSV or JSON Lines by the file extension. It
takes the filters of the lists, such as --after and --model. An erasure does not reach exported files.`,
		Example: `  memory-graph export -o graph.jsonl.gz
  memory-graph export --session 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11
  memory-graph export --user ada@example.com --include-archives -o ada.jsonl
  memory-graph export --user ada@example.com --include-archives --format markdown -o ada.md
  memory-graph export --since 24h | ssh backup 'cat >today.jsonl'
  memory-graph export --table calls --arrived-after yesterday --arrived-before today -o calls.parquet`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringSliceVar(&f.sessions, "session", nil, cli.SessionFlagHelp+"; repeat it, or give a CSV list")
			cmd.Flags().StringVar(&f.user, "user", "", cli.UserFlagHelp)
			p.AddTimeZoneFlag(cmd.Flags())
			cmd.Flags().StringVar(&f.since, "since", "", "only sessions written to since this time: RFC 3339, a date, or a duration ago such as 7d")
			cmd.Flags().StringVar(&f.subject, "subject", "", "only sessions whose metadata contain `KEY=VALUE`")
			cmd.Flags().StringVarP(&f.file, "output", "o", "", "write to this file (default: standard output)")
			cmd.Flags().StringVar(&f.format, "format", formatJSONL, "jsonl, or markdown for a person to read")
			setting.SetChoices(cmd, "format", formatJSONL, formatMarkdown)
			cmd.Flags().BoolVar(&f.includeArchives, "include-archives", false, "first restore the selected sessions that are archived")
			cmd.Flags().BoolVar(&f.omitArchives, "omit-archives", false, "succeed although the contents of archived sessions are missing")
			cmd.MarkFlagsMutuallyExclusive("include-archives", "omit-archives")
			cmd.MarkFlagsMutuallyExclusive("user", "subject")
			_ = cmd.MarkFlagFilename("output")
			table.Add(p, cmd.Flags())
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := cmp.Or(table.Check(), f.checkFormat(table.Table)); err != nil {
				return err
			}
			if table.Table != "" {
				return exportTable(ctx, c, f, &table)
			}
			c.WarnIfFormatName(f.file)
			if f.format == formatJSONL {
				warnOfOtherExtension(c, f.file)
			}
			return Export(ctx, c, f)
		},
	})
}

// warnOfOtherExtension warns if the graph is exported to a file whose name promises another format than JSON Lines.
func warnOfOtherExtension(c *cli.Call, file string) {
	switch strings.ToLower(filepath.Ext(strings.TrimSuffix(file, ".gz"))) {
	case ".parquet", ".csv":
		c.PrintWarnings([]string{file + " is written as JSON Lines; for Parquet or CSV, add --table calls, traces, spans or scores"})
	case ".md":
		c.PrintWarnings([]string{file + " is written as JSON Lines; for text, add --format markdown"})
	}
}

func (f ExportFlags) hasFile() bool { return f.file != "" && f.file != "-" }

func exportTable(ctx context.Context, c *cli.Call, f ExportFlags, table *investigate.TableFlags) error {
	format, err := tablefile.FormatOf(f.file)
	switch {
	case err != nil:
		return cli.Usagef("--output %w", err)
	case f.since != "" || f.subject != "":
		return cli.Usagef("--table takes --after instead of --since, and --metadata instead of --subject")
	case f.includeArchives || f.omitArchives:
		return cli.Usagef("--table takes neither --include-archives nor --omit-archives: archived rows come without texts")
	}
	export := investigate.TableExport{TableFlags: table, Call: c, Format: format, User: f.user, Sessions: f.sessions}
	if !f.hasFile() {
		return export.Write(ctx, c.Stdout)
	}
	if err := writeWhole(f.file, func(w io.Writer) error { return export.Write(ctx, w) }); err != nil {
		return err
	}
	fmt.Fprintf(c.Stderr, "%s: %s\n", f.file, plural.Count(export.Rows, "row"))
	return nil
}

func (f ExportFlags) request(ctx context.Context, c *cli.Call) (*pb.ExportRequest, error) {
	since, err := c.ParseTime("since", f.since)
	if err != nil {
		return nil, err
	}
	c.WarnIfFuture("since", since)
	req := &pb.ExportRequest{User: f.user, UpdatedSince: since, SelfContained: true}
	if f.subject != "" {
		if req.MetadataKey, req.MetadataValue, err = parseSubject(f.subject); err != nil {
			return nil, err
		}
	}
	for _, ref := range f.sessions {
		id, key, err := c.SelectSessions(ctx, ref)
		switch {
		case err != nil:
			return nil, err
		case key != "":
			req.SessionKeys = append(req.SessionKeys, key)
		default:
			req.SessionIds = append(req.SessionIds, id)
		}
	}
	return req, nil
}

// Export writes the export that the flags select.
func Export(ctx context.Context, c *cli.Call, f ExportFlags) error {
	req, err := f.request(ctx, c)
	if err != nil {
		return err
	}
	if f.includeArchives {
		if err := restoreSelected(ctx, c, req); err != nil {
			return err
		}
	}
	var done exportTotals
	write := func(w io.Writer) (err error) {
		if f.format == formatMarkdown {
			done, err = f.writeMarkdown(ctx, c, req, w)
		} else {
			done, err = exportTo(ctx, c, req, w)
		}
		return err
	}
	if !f.hasFile() {
		err = spoolToStdout(c, write)
	} else if err = writeWhole(f.file, write); err == nil {
		fmt.Fprintf(c.Stderr, "%s: %s\n", f.file, done.summary)
	}
	if err != nil {
		return err
	}
	return errors.Join(f.checkArchived(req, done), checkShared(done))
}

// checkArchived fails for an export of a selection that lacks the contents of archived sessions.
func (f ExportFlags) checkArchived(req *pb.ExportRequest, done exportTotals) error {
	switch {
	case done.archived == 0 || f.omitArchives:
		return nil
	case f.includeArchives:
		return errors.New("the export is incomplete, because sessions were archived meanwhile: run it again")
	case subjectKey(req) != "" || len(f.sessions) > 0:
		return errors.New("the export is incomplete: add --include-archives, or accept it with --omit-archives")
	}
	return nil
}

// checkShared fails for an export that has left out a shared session.
func checkShared(done exportTotals) error {
	if len(done.shared) == 0 {
		return nil
	}
	return fmt.Errorf("the export lacks %s with several users: read each with `memory-graph session show SESSION`, and add the person's own messages",
		plural.Count(len(done.shared), "session"))
}

// subjectKey names the metadata by which an export selects, or is "".
func subjectKey(req *pb.ExportRequest) string {
	if req.User != "" {
		return "user_id or user"
	}
	return req.MetadataKey
}

// exportTotals are the counts of the trailer, and the sessions whose contents are in their archives.
type exportTotals struct {
	jsonl.Trailer
	archived int64
	// shared has the ids of the sessions that the subject shares with another user.
	shared []string
	// summary says what the file has.
	summary string
}

// restoreSelected restores the archived sessions among those that an export selects.
func restoreSelected(ctx context.Context, c *cli.Call, req *pb.ExportRequest) error {
	stream, err := c.Transfer.Export(ctx, req)
	var ids []string
	for err == nil {
		var m *pb.ExportResponse
		m, err = stream.Recv()
		for _, n := range m.GetNodes() {
			if n.GetSession().GetMetadata()[graph.ArchiveKey] != "" {
				ids = append(ids, n.Id)
			}
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	// An edge between two archived sessions is skipped until both are back, so the second pass adds it.
	for range 2 {
		var again []string
		for _, id := range ids {
			restored, err := c.Archives.Restore(ctx, &pb.RestoreSessionRequest{SessionId: id})
			if err != nil {
				return fmt.Errorf("restore session %s: %w", id, err)
			}
			if restored.EdgesLeftOut > 0 {
				again = append(again, id)
			}
		}
		ids = again
	}
	return nil
}

// spoolToStdout writes an export to standard output. The server ends an export that is read too slowly, and an export
// cannot be resumed, so output to anything but a file is first buffered in one.
func spoolToStdout(c *cli.Call, write func(io.Writer) error) (err error) {
	if f, ok := c.Stdout.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return write(f)
		}
	}
	spool, remove, err := temporaryFile("", "memory-graph-export-*")
	if err != nil {
		return fmt.Errorf("buffer the export in a temporary file (-o FILE avoids this): %w", err)
	}
	defer func() { err = errors.Join(err, remove()) }()
	if err := write(spool); err != nil {
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err := io.Copy(c.Stdout, spool); err != nil {
		return fmt.Errorf("write the export: %w", err)
	}
	return nil
}

// temporaryFile opens a new file in dir, or in TMPDIR if that is "". Where the system allows it, the file is unlinked at
// once, so that even a crash leaves nothing behind.
func temporaryFile(dir, pattern string) (f *os.File, remove func() error, err error) {
	f, err = os.CreateTemp(dir, pattern)
	if err != nil {
		return nil, nil, err
	}
	if os.Remove(f.Name()) == nil {
		return f, f.Close, nil
	}
	return f, func() error { return errors.Join(f.Close(), os.Remove(f.Name())) }, nil
}

// ExportBufferBytes is the size of an export's write buffer.
const ExportBufferBytes = 1 << 20

// exportTo writes an export as JSON Lines.
func exportTo(ctx context.Context, c *cli.Call, req *pb.ExportRequest, w io.Writer) (exportTotals, error) {
	out := bufio.NewWriterSize(w, ExportBufferBytes)
	var line []byte
	hasHeader := false
	done, err := receiveExport(ctx, c, req, func(m *pb.ExportResponse, lineage string) error {
		line = line[:0]
		if !hasHeader {
			line = jsonl.AppendHeader(line, jsonl.Header{Version: jsonl.Version, Lineage: lineage, Revision: m.Revision})
			hasHeader = true
		}
		line = jsonl.AppendRecords(line, m.Nodes, m.Edges)
		if m.EdgesLeftOut > 0 {
			fmt.Fprintf(c.Stderr, "omitted: %s to nodes outside the export\n", plural.Count(m.EdgesLeftOut, "edge"))
		}
		_, err := out.Write(line)
		return err
	})
	if err != nil {
		return done, err
	}
	_, err = out.Write(jsonl.AppendTrailer(line[:0], done.Trailer))
	if err := cmp.Or(err, out.Flush()); err != nil {
		return done, fmt.Errorf("write the export: %w", err)
	}
	done.summary = plural.Count(done.Nodes, "node") + ", " + plural.Count(done.Edges, "edge")
	return done, nil
}

// receiveExport passes each message of an export to write, and warns of the sessions that the export lacks.
func receiveExport(
	ctx context.Context, c *cli.Call, req *pb.ExportRequest, write func(m *pb.ExportResponse, lineage string) error,
) (exportTotals, error) {
	var done exportTotals
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.Transfer.Export(ctx, req)
	if err != nil {
		return done, err
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return done, err
		}
		header, err := stream.Header()
		if err != nil {
			return done, err
		}
		if err := write(m, strings.Join(header.Get(cli.KeyLineage), "")); err != nil {
			return done, fmt.Errorf("write the export: %w", err)
		}
		done.Nodes += int64(len(m.Nodes))
		done.Edges += int64(len(m.Edges))
		done.shared = append(done.shared, m.SharedSessionIds...)
		warnUnmatched(c, subjectKey(req), m.SessionsUnmatched)
		if m.SessionsArchived > 0 {
			done.archived = m.SessionsArchived
			fmt.Fprintf(c.Stderr, "omitted: the contents of %s; restore one with `memory-graph archive restore SESSION`\n",
				plural.Count(m.SessionsArchived, "archived session"))
		}
	}
	for _, id := range done.shared {
		fmt.Fprintf(c.Stderr, "omitted: session %s, because it has several users\n", id)
	}
	if done.Nodes == 0 && (subjectKey(req) != "" || req.UpdatedSince != nil) {
		fmt.Fprintln(c.Stderr, "warning: no session matches; the export is empty")
	}
	return done, nil
}

// writeWhole writes a file atomically: it gets its name once it is complete and synced. A name that ends in .gz selects
// gzip. An error leaves an existing file unchanged.
func writeWhole(name string, write func(io.Writer) error) (err error) {
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	if err := errors.Join(writeZipped(f, strings.HasSuffix(name, ".gz"), write), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}

func writeZipped(f *os.File, zip bool, write func(io.Writer) error) error {
	if !zip {
		if err := write(f); err != nil {
			return err
		}
		return f.Sync()
	}
	z := gzip.NewWriter(f)
	if err := write(z); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return f.Sync()
}
