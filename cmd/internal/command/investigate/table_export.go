package investigate

// This file writes a list of the API to a file, page by page.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/tablefile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// The rows that are in memory at a time.
const (
	tablePageRows = 1000
	textPageRows  = 100
)

// TableFlags are the flags of `export --table`.
type TableFlags struct {
	// Table is empty for an export of the graph.
	Table string

	withText  bool
	selection *cli.Selection
	// own has the flags that an export of the graph lacks.
	own []*pflag.Flag
}

// Add adds the flags that a command does not have yet.
func (t *TableFlags) Add(p *cli.Program, to *pflag.FlagSet) {
	f := pflag.NewFlagSet("table", pflag.ContinueOnError)
	f.StringVar(&t.Table, "table", "", "write a table instead of the graph: calls, traces, spans or scores")
	f.BoolVar(&t.withText, "text", false, "include the text columns in a table")
	t.selection = p.AddSelectionFlags(f, &pb.ListCallsRequest{})
	t.selection.AddFlags(f, &pb.ListTracesRequest{})
	f.Lookup("name").Usage = "only traces, spans or scores with this name"
	f.Lookup("kind").Usage = "only calls of this kind: chat, embedding or rerank"
	f.Lookup("source").Usage = "only scores from this source, or traces in which a call had a document of it"
	f.VisitAll(func(flag *pflag.Flag) {
		if to.Lookup(flag.Name) == nil {
			to.AddFlag(flag)
			t.own = append(t.own, flag)
		}
	})
}

// Check refuses an unknown table, and a flag by which the table cannot select.
func (t *TableFlags) Check() error {
	request := map[string]proto.Message{
		"calls": &pb.ListCallsRequest{}, "traces": &pb.ListTracesRequest{}, "spans": &pb.ListSpansRequest{}, "scores": &pb.ListScoresRequest{},
	}[t.Table]
	if request == nil && t.Table != "" {
		return cli.Usagef("--table %q: want calls, traces, spans or scores", t.Table)
	}
	for _, flag := range t.own {
		switch {
		case !flag.Changed:
		case request == nil:
			return cli.Usagef("--%s needs --table calls, traces, spans or scores", flag.Name)
		case flag.Name == "table" || flag.Name == "text":
		case !cli.HasFilter(request, flag.Name):
			return cli.Usagef("--%s does not apply to --table %s", flag.Name, t.Table)
		}
	}
	return nil
}

// A TableExport writes one table.
type TableExport struct {
	*TableFlags
	Call     *cli.Call
	Format   tablefile.Format
	User     string
	Sessions []string
	// Rows counts what Write has written.
	Rows int

	// list, if set, selects the rows in place of the flags.
	list    proto.Message
	columns []tableColumn
	out     tablefile.Writer
	warned  map[string]bool
	// selectedBy has the entry of Sessions that first selected a session, if there are several.
	selectedBy map[string]string
}

// ExportList writes the calls, traces or scores that a list request selects to standard output, with their texts. ending is
// that of a file name: csv, jsonl or parquet.
func ExportList(ctx context.Context, c *cli.Call, list proto.Message, ending string) error {
	format, err := tablefile.FormatOf("table." + ending)
	if err != nil || strings.Contains(ending, ".") {
		return cli.Usagef("format %.40q: want csv, jsonl or parquet", ending)
	}
	flags := &TableFlags{withText: true, selection: &cli.Selection{}}
	switch list.(type) {
	case *pb.ListCallsRequest:
		flags.Table = "calls"
	case *pb.ListTracesRequest:
		flags.Table = "traces"
	case *pb.ListScoresRequest:
		flags.Table = "scores"
	default:
		return fmt.Errorf("there is no table for %T", list)
	}
	export := TableExport{TableFlags: flags, Call: c, Format: format, list: list}
	return export.Write(ctx, c.Stdout)
}

// Write writes the table.
func (e *TableExport) Write(ctx context.Context, w io.Writer) error {
	fields, texts := map[string]func() (fields, texts []tableColumn){
		"calls": callColumns, "traces": traceColumns, "spans": spanColumns, "scores": scoreColumns,
	}[e.Table]()
	e.columns = slices.Concat(fields, sessionColumns())
	if e.withText {
		e.columns = append(e.columns, texts...)
	}
	selectsByArrival := e.selection.Value("arrived-after")+e.selection.Value("arrived-before") != ""
	if selectsByArrival { // only then, so that the files of an existing job keep one schema
		e.columns = append(e.columns, arrivalColumn()...)
	}
	var header []tablefile.Column
	for _, c := range e.columns {
		header = append(header, c.Column)
	}
	e.out = e.Format(w, header)
	e.warned = map[string]bool{}
	e.selectedBy = map[string]string{}
	refs := slices.Compact(slices.Sorted(slices.Values(e.Sessions)))
	if slices.Contains(refs, "") {
		return cli.Usagef("--session is empty")
	}
	if len(refs) == 0 {
		refs = []string{""}
	}
	e.selection.User = e.User
	for _, ref := range refs {
		e.selection.Session = ref
		if err := e.writeSelection(ctx); err != nil {
			return err
		}
	}
	return e.out.Close()
}

func (e *TableExport) writeSelection(ctx context.Context) error {
	limit := int32(tablePageRows)
	if e.withText {
		limit = textPageRows
	}
	traces := graphgrpc.NewTraceServiceClient(e.Call.Conn)
	switch e.Table {
	case "calls":
		req := &pb.ListCallsRequest{Limit: limit, Kind: "all"}
		if list, ok := e.list.(*pb.ListCallsRequest); ok {
			req.Kind = list.Kind
		}
		return writePages(ctx, e, e.Call.Usage().ListCalls, req, (*pb.ListCallsResponse).GetCalls)
	case "traces":
		req := &pb.ListTracesRequest{Limit: limit, WithoutContent: !e.withText, WholeTexts: e.withText}
		return writePages(ctx, e, traces.ListTraces, req, (*pb.ListTracesResponse).GetTraces)
	case "spans":
		req := &pb.ListSpansRequest{PageSize: limit, OrderBy: "time", WithContent: e.withText}
		return writePages(ctx, e, traces.ListSpans, req, (*pb.ListSpansResponse).GetSpans)
	default:
		req := &pb.ListScoresRequest{Limit: limit}
		return writePages(ctx, e, graphgrpc.NewScoreServiceClient(e.Call.Conn).List, req, (*pb.ListScoresResponse).GetScores)
	}
}

type tableRequest interface {
	proto.Message
	GetPageToken() string
}

type tableReply interface {
	GetNextPageToken() string
	GetWarnings() []string
}

func writePages[Request tableRequest, Reply tableReply, Item tableItem](
	ctx context.Context, e *TableExport,
	list func(context.Context, Request, ...grpc.CallOption) (Reply, error), req Request, items func(Reply) []Item,
) error {
	if e.list != nil {
		proto.Merge(req, e.list)
	} else if err := e.selection.Fill(ctx, e.Call, req); err != nil {
		return err
	}
	for page, err := range client.Pages(ctx, list, req) {
		if err != nil {
			return err
		}
		for _, warning := range page.GetWarnings() {
			e.warnOnce(warning)
		}
		var rows []*tableRow
		for _, item := range items(page) {
			if !e.isRepeat(item.GetSessionId()) {
				rows = append(rows, &tableRow{item: item, withText: e.withText})
			}
		}
		if err := e.writeRows(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

// isRepeat reports whether an earlier --session has selected a session too, by its key or its id.
func (e *TableExport) isRepeat(sessionID string) bool {
	if len(e.Sessions) < 2 || sessionID == "" {
		return false
	}
	e.selectedBy[sessionID] = cmp.Or(e.selectedBy[sessionID], e.selection.Session)
	return e.selectedBy[sessionID] != e.selection.Session
}

func (e *TableExport) warnOnce(warning string) {
	if !e.warned[warning] {
		e.warned[warning] = true
		fmt.Fprintln(e.Call.Stderr, "warning:", render.Sanitize(warning))
	}
}

func (e *TableExport) writeRows(ctx context.Context, rows []*tableRow) error {
	sessions, err := e.nodes(ctx, rows, func(r *tableRow) string { return r.item.GetSessionId() })
	if err != nil {
		return err
	}
	for _, r := range rows {
		r.session = sessions[r.item.GetSessionId()].GetSession().GetMetadata()
		if e.withText && r.isArchived() {
			e.warnOnce("the rows of archived sessions have no texts; `memory-graph archive restore SESSION` brings them back")
		}
	}
	if e.withText && e.Table != "scores" {
		if err := e.readTexts(ctx, slices.DeleteFunc(slices.Clone(rows), (*tableRow).isArchived)); err != nil {
			return err
		}
	}
	values := make([]any, len(e.columns))
	for _, r := range rows {
		for i, c := range e.columns {
			values[i] = c.value(r)
			if values[i] == "" {
				values[i] = nil
			}
		}
		if err := e.out.Write(values); err != nil {
			return fmt.Errorf("write the table: %w", err)
		}
		e.Rows++
	}
	return nil
}

// readTexts gives rows their inputs and outputs. The lists have only the beginning of those of a call.
func (e *TableExport) readTexts(ctx context.Context, rows []*tableRow) error {
	if len(rows) == 0 {
		return nil
	}
	if _, areTraces := rows[0].item.(*pb.TraceSummary); areTraces { // listed with their whole texts
		for _, r := range rows {
			trace := r.item.(*pb.TraceSummary)
			r.input, r.output = trace.Question, trace.Answer
		}
		return nil
	}
	responseID := func(r *tableRow) string { return r.item.(interface{ GetResponseId() string }).GetResponseId() }
	responses, err := e.nodes(ctx, rows, responseID)
	if err != nil {
		return err
	}
	promptID := func(r *tableRow) string { return responses[responseID(r)].GetResponse().GetPromptId() }
	prompts, err := e.nodes(ctx, rows, promptID)
	for _, r := range rows {
		span, _ := r.item.(*pb.Span)
		r.input = cmp.Or(span.GetInput(), prompts[promptID(r)].GetPrompt().GetContent())
		r.output = cmp.Or(span.GetOutput(), responses[responseID(r)].GetResponse().GetContent())
	}
	return err
}

// nodes returns the nodes that rows refer to, by id.
func (e *TableExport) nodes(ctx context.Context, rows []*tableRow, idOf func(*tableRow) string) (map[string]*pb.Node, error) {
	found := map[string]*pb.Node{}
	for _, r := range rows {
		found[idOf(r)] = nil
	}
	delete(found, "")
	if len(found) == 0 {
		return nil, nil
	}
	req := &pb.BatchGetNodesRequest{NodeIds: slices.Sorted(maps.Keys(found)), PageSize: tablePageRows}
	for page, err := range client.Pages(ctx, e.Call.Graph.BatchGetNodes, req) {
		if err != nil {
			return nil, err
		}
		for _, n := range page.Nodes {
			found[n.Id] = n
		}
	}
	return found, nil
}
