// Package importer reads conversations out of chat files and writes them into a graph through GraphTransferService.
//
// A splitter cuts a file into values, and a format translates each into spans and calls that the server
// records like live ones, or into the records of an export. Memory holds a bounded part of a file's text, what cannot be
// read is reported and counted, and a second import of a file changes nothing. See DESIGN.md.
package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/text/encoding"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

// Problem is something that could not be read. Each one counts as skipped.
type Problem struct {
	// Source is the name of the file.
	Source string
	// Where is the position inside it, for people: "conversation 3, message 5".
	Where string
	// Reason says what is wrong.
	Reason string
	// Kind is set for the cases that a program may treat apart. The wording of Reason may change.
	Kind Kind
}

// A Kind classifies a [Problem] or a [Note].
type Kind string

const (
	// KindErased is a problem that [Options.IncludeErased] avoids.
	KindErased Kind = "erased"
	// KindExpired is a chat, or a part of one, whose retention period has ended.
	KindExpired Kind = "expired"
	// KindCredentials is a note on values that look like credentials.
	KindCredentials Kind = "credentials"
	// KindColumns is a note on a table that needs [Options.Meanings].
	KindColumns Kind = "columns"
)

// String is the problem as one line.
func (p Problem) String() string {
	if p.Where == "" {
		return p.Source + ": " + p.Reason
	}
	return p.Source + ": " + p.Where + ": " + p.Reason
}

// Note is something that was left out on purpose: lines that a program writes for itself. It does not count as skipped.
type Note Problem

// String is the note as one line.
func (n Note) String() string { return Problem(n).String() }

// Options say how to read and what to report. The zero value reads every format and reports nothing.
type Options struct {
	// Format is FormatAuto when empty.
	Format Format
	// Encoding is the WHATWG label of the character encoding of files that have no byte order mark, such as
	// windows-1252. Empty is UTF-8.
	Encoding string
	// Timezone applies to times without a zone. nil means UTC, which one Note reports.
	Timezone *time.Location
	// DateOrder is "dmy" or "mdy" for dates such as 03/04/2026. If it is empty, the other dates of their column decide.
	DateOrder string
	// Meanings say what columns with unusual names hold. Each is NAME=MEANING, such as "Customer No=user".
	Meanings []string
	// AsCalls says that the files are the application's own history, so that a chat joins the session whose key is its id
	// even if that begins differently, and every live call with that key continues the chat.
	AsCalls bool
	// DryRun reads and counts, and sends nothing; the client may then be nil.
	DryRun bool
	// Strict stops at the first problem.
	Strict bool
	// WithoutPlugins keeps the records from the plugins of the server: for exports, whose records have passed them once.
	WithoutPlugins bool
	// IncludeErased also stores what an erasure or the deletion of a memory has removed.
	IncludeErased bool
	// Graph is a client of the server that the import writes to. With it, the import compares each chat with the stored
	// sessions. Without it, a chat joins the session of its id, and what an earlier release imported is stored again.
	Graph graphgrpc.MemoryGraphServiceClient
	// Problem, when set, is called for each problem, never at the same time.
	Problem func(Problem)
	// Note, when set, is called for each note, never at the same time as Problem or itself.
	Note func(Note)
	// Warning, when set, is called for what was imported but may be misread, never at the same time as Problem, Note or
	// itself. If it is nil, Note receives the warnings.
	Warning func(Problem)
	// Memories is a connection to the server, for memories and scores. Namespace is put before that of each memory. An
	// element such as {user_id} stands for that entry of the memory's metadata.
	Memories  grpc.ClientConnInterface
	Namespace []string
	// Session, when set, is called with the id of each session that was read, in order. A dry run has no real ids.
	Session func(id string)
	// Item, when set, is called for each item that a format reads, with the name of the file.
	Item func(source string, f Format)
	// Progress, when set, is called with the bytes that were read since the last call, as they are on disk.
	Progress func(bytes int)

	// follows is set by Follow. The import then leaves out what predates the deletion of a session.
	follows bool
}

func (o Options) problem(p Problem) {
	if o.Problem != nil {
		o.Problem(p)
	}
}

// Summary counts the records that were read, and their outcomes.
type Summary struct {
	// Sessions to Skipped count records read, the same on each import of the same files, less the messages and calls that
	// an erasure keeps out. An agent or template that several conversations share counts once.
	Sessions        int64 `json:"sessions"`
	Prompts         int64 `json:"prompts"`
	Responses       int64 `json:"responses"`
	ToolInvocations int64 `json:"tool_invocations"`
	Templates       int64 `json:"templates"`
	Agents          int64 `json:"agents"`
	Memories        int64 `json:"memories,omitempty"`
	Scores          int64 `json:"scores,omitempty"`
	Edges           int64 `json:"edges"`
	// Skipped counts problems.
	Skipped int64 `json:"skipped"`
	// Warnings counts the warnings, and EmptyItems the items in which no prompt or answer has text.
	Warnings   int64 `json:"warnings,omitempty"`
	EmptyItems int64 `json:"empty_items,omitempty"`
	// FailedToolInvocations are those of ToolInvocations whose status is failed.
	FailedToolInvocations int64 `json:"tool_invocations_failed"`
	// Files counts the sources that were opened.
	Files int64 `json:"files"`
	// Created and Unchanged count nodes and edges as the server answered; both are 0 on a dry run.
	Created   int64 `json:"created"`
	Unchanged int64 `json:"unchanged"`
	// Updated counts stored responses that a grown log has completed, and entities that gained observations.
	Updated int64 `json:"updated,omitempty"`
	// FilesAlreadyImported are those of Files that were not read because release 0.1.0 imported them.
	FilesAlreadyImported int64 `json:"files_already_imported,omitempty"`
	// SkippedMemories are those of Memories that the server did not store. They count in Skipped too.
	SkippedMemories int64 `json:"memories_skipped,omitempty"`
	// SkippedErased are those of Skipped that Options.IncludeErased would store.
	SkippedErased int64 `json:"skipped_erased,omitempty"`
	// SkippedExpired are those of Skipped whose retention period has ended.
	SkippedExpired int64 `json:"skipped_expired,omitempty"`
}

// Stopped is the error of an import under Options.Strict.
type Stopped struct{ Problem Problem }

// Error names the problem.
func (s *Stopped) Error() string { return "stopped at the first problem: " + s.Problem.String() }

// Import reads the sources in order and sends their records. The summary is valid even with an error: it then shows how
// far reading got, and counts what the server has acknowledged.
//
// These are Problems, not errors: a source that cannot be opened or read, invalid content in a source, and a record that
// the server refuses because it differs from the one stored under its id, refers to a missing record, or does not pass a
// plugin. Import returns an error if no source could be read at all, and wraps any other error of the server. Records
// sent before an error stay stored; importing again completes the import.
func Import(ctx context.Context, client graphgrpc.GraphTransferServiceClient, sources []Source, o Options) (Summary, error) {
	charset, err := input.ParseEncoding(o.Encoding)
	order, orderErr := records.ParseDateOrder(o.DateOrder)
	columns, columnsErr := input.ParseColumns(o.Meanings, meanings())
	if err := errors.Join(err, orderErr, columnsErr); err != nil {
		return Summary{}, fmt.Errorf("import: %w", err)
	}
	ctx, stop := context.WithCancelCause(WithErased(ctx, o.IncludeErased))
	defer stop(nil)
	run := &importRun{options: o, stop: stop, clock: &records.Clock{Zone: o.Timezone, Order: order}, encoding: charset, columns: columns}
	run.sender = newSender(ctx, client, o.DryRun, func(from origin, kind Kind, reason string) {
		run.problem(Problem{Source: from.source, Where: from.position(), Reason: reason, Kind: kind})
	})
	defer run.sender.abort()
	run.sender.withoutPlugins = o.WithoutPlugins
	if o.Graph != nil && !o.DryRun {
		run.stored = &records.StoredGraph{Ctx: ctx, Graph: o.Graph, Transfer: client}
	}
	run.recorder = &recorder{ctx: ctx, run: run, client: client, preview: preview{run: run}}
	run.chats = &chatRecorder{ctx: ctx, run: run}
	run.counter.summary = &run.summary
	err = run.sendAll(ctx, sources)
	run.chats.notes.report(run.note)
	err = cmp.Or(err, run.recorder.preview.close(ctx))
	done := run.sender.abort()
	if !o.DryRun {
		created := min(run.recorder.created, run.recorder.preview.records) // the server also counts what it merged later
		done.created += created
		if err == nil {
			done.unchanged += run.recorder.preview.records - created
		}
	}
	run.summary.Created += done.created
	run.summary.Unchanged += done.unchanged
	if stopped, ok := errors.AsType[*Stopped](context.Cause(ctx)); ok {
		err = stopped
	}
	if err != nil {
		err = fmt.Errorf("import: %w", err)
	}
	return run.summary, err
}

// An UnreadableError says that no source could be read, and so nothing was sent. Err is the fault of the first.
type UnreadableError struct{ Err error }

func (e UnreadableError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e UnreadableError) Unwrap() error { return e.Err }

// sendAll imports the sources and sends what is still buffered.
func (r *importRun) sendAll(ctx context.Context, sources []Source) error {
	if err := r.sources(ctx, sources); err != nil {
		return err
	}
	return r.sender.finish()
}

// An importRun is what one call of Import keeps between conversations.
type importRun struct {
	options  Options
	summary  Summary
	sender   *sender
	clock    *records.Clock
	encoding encoding.Encoding
	columns  *input.Columns
	undated  undatedFiles
	// stored is nil without a server.
	stored   *records.StoredGraph
	chats    *chatRecorder
	recorder *recorder
	counter  counter
	stop     context.CancelCauseFunc

	problems sync.Mutex // guards summary.Skipped and the calls of options.Problem and options.Note
}

// problem reports something that was left out; under Strict, it ends the import.
func (r *importRun) problem(p Problem) {
	r.problems.Lock()
	defer r.problems.Unlock()
	r.summary.Skipped++
	if p.Kind == KindErased {
		r.summary.SkippedErased++
	}
	if p.Kind == KindExpired {
		r.summary.SkippedExpired++
	}
	r.options.problem(p)
	if r.options.Strict {
		r.stop(&Stopped{p})
	}
}

// warn reports something that was imported but may be misread; under Strict, it ends the import.
func (r *importRun) warn(p Problem) {
	r.problems.Lock()
	defer r.problems.Unlock()
	r.summary.Warnings++
	if r.options.Warning != nil {
		r.options.Warning(p)
	} else if r.options.Note != nil {
		r.options.Note(Note(p))
	}
	if r.options.Strict {
		r.stop(&Stopped{p})
	}
}

func (r *importRun) note(n Note) {
	r.problems.Lock()
	defer r.problems.Unlock()
	if r.options.Note != nil {
		r.options.Note(n)
	}
}

// sources reads every readable source. An unreadable source is a Problem, or an error if no source is readable.
func (r *importRun) sources(ctx context.Context, sources []Source) error {
	var first error
	unread := 0
	for _, s := range sources {
		unreadable, err := r.source(ctx, s)
		if err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
		if unreadable == nil {
			continue
		}
		unread++
		if first == nil && !s.growing {
			first = UnreadableError{fmt.Errorf("%s: %w", s.Name, unreadable)}
		}
		r.problem(Problem{Source: s.Name, Reason: unreadable.Error()})
	}
	if err := r.finish(ctx); err != nil {
		return err
	}
	r.noteColumns()
	if unread == len(sources) && r.summary.Records() == 0 && r.recorder.preview.events == 0 {
		return first
	}
	return nil
}

// finish sends the chats, spans and calls that still wait.
func (r *importRun) finish(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := r.chats.flush(); err != nil {
		return err
	}
	return r.recorder.finish()
}

// source reads one source. It distinguishes a fault of the source from an error that ends the import.
func (r *importRun) source(ctx context.Context, s Source) (unreadable, err error) {
	for _, n := range s.omitted {
		r.note(n)
	}
	s.encoding = r.encoding
	s.interrupted = ctx.Err
	s.columns = r.columns
	if s.Fault != nil {
		return s.Fault, nil
	}
	r.summary.Files++
	tables, unreadable := s.asText(ctx, split.UsualColumns(), func(text string) { r.note(Note{Source: s.Name, Reason: text}) })
	if unreadable != nil {
		return unreadable, ctx.Err()
	}
	for _, table := range tables {
		unreadable, err = r.read(ctx, table)
		if unreadable != nil || err != nil {
			break
		}
	}
	if tables[0].converted && r.options.Progress != nil {
		r.options.Progress(int(s.Size))
	}
	if errors.Is(unreadable, errReadWhole) {
		*s.cursor = cursor{}
		return r.read(ctx, s)
	}
	return unreadable, err
}

func (r *importRun) read(ctx context.Context, s Source) (unreadable, err error) {
	read := &reader{source: s, stored: r.stored, format: r.options.Format, clock: r.clock, progress: r.options.Progress}
	if s.converted {
		read.progress = nil // its text has another size than the file
	}
	read.problem = func(where, format string, args ...any) {
		r.problem(Problem{Source: s.Name, Where: where, Reason: fmt.Sprintf(format, args...)})
	}
	if r.options.Item != nil {
		read.reads = func(f Format) { r.options.Item(s.Name, f) }
	}
	read.note = func(where, format string, args ...any) {
		r.note(Note{Source: s.Name, Where: where, Reason: fmt.Sprintf(format, args...)})
	}
	read.noteFile = func(kind Kind, reason string) { r.note(Note{Source: s.Name, Reason: reason, Kind: kind}) }
	read.strict = r.options.Strict
	read.warn = func(where, reason string) { r.warn(Problem{Source: s.Name, Where: where, Reason: reason}) }
	read.memories = memoryWriter{sends: !r.options.DryRun, conn: r.options.Memories, namespace: r.options.Namespace}
	read.memories.refused = func(where string, kind Kind, reason string) {
		r.problem(Problem{Source: s.Name, Where: where, Reason: reason, Kind: kind})
	}
	defer func() {
		r.undated.add(s.Name, read.dates)
		r.summary.EmptyItems += read.emptyItems
		r.summary.Memories += read.memories.read
		r.summary.SkippedMemories += read.memories.skipped
		r.summary.Updated += read.memories.extended
		r.summary.Unchanged += read.memories.unchanged
		r.summary.Created += read.memories.created
	}()
	if s.cursor != nil {
		read.cursor = *s.cursor
		defer func() { *s.cursor = read.cursor }()
	}
	unreadable = read.each(ctx, func(g Graph) error {
		read.dates.addGraph(g)
		err = ctx.Err()
		if err != nil {
			return err
		}
		err = r.route(sourcedGraph{g, s.Name})
		return err
	})
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	if failed := new(records.ServerError); errors.As(unreadable, failed) && failed.Err != nil {
		return nil, failed.Err
	}
	if read.legacy.whole || read.misread {
		r.summary.FilesAlreadyImported++
	}
	return unreadable, nil
}

// route passes on what was read.
func (r *importRun) route(g sourcedGraph) error {
	switch {
	case g.chat != nil:
		return r.chats.add(g)
	case g.events != nil:
		return r.recorder.add(g.Graph, g.source)
	}
	return r.sendRecords(g)
}

// sendRecords sends templates, or a part of an export, as they are. The server compares them with what it has.
func (r *importRun) sendRecords(g sourcedGraph) error {
	isNew := func(id string) bool { return g.Lines != nil || r.counter.seen.Add(id) } // equal templates are one
	nodes := slices.Concat(g.Shared, g.Nodes)
	for i, n := range nodes {
		if !isNew(n.Id) {
			continue
		}
		r.summary.count(n)
		if n.GetSession() != nil && r.options.Session != nil {
			r.options.Session(n.Id)
		}
		if err := r.sender.node(n, g.origin(i)); err != nil {
			return err
		}
	}
	for i, e := range g.Edges {
		if !isNew(e.Id) {
			continue
		}
		r.summary.Edges++
		if err := r.sender.edge(e, g.origin(len(nodes)+i)); err != nil {
			return err
		}
	}
	return nil
}
