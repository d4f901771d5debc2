package investigate

// This file writes a list of the API to a file, page by page.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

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

	withText                    bool
	name, kind, source          string
	filter                      cli.CallFilter
	cacheCause                  *string
	arrivedAfter, arrivedBefore string
	trace                       pflag.Value
	// own has the flags that an export of the graph lacks.
	own []*pflag.Flag
}

// Add adds the flags that a command does not have yet.
func (t *TableFlags) Add(p *cli.Program, to *pflag.FlagSet) {
	f := pflag.NewFlagSet("table", pflag.ContinueOnError)
	f.StringVar(&t.Table, "table", "", "write a table instead of the graph: calls, traces, spans or scores")
	f.BoolVar(&t.withText, "text", false, "include the text columns in a table")
	f.StringVar(&t.name, "name", "", "only traces, spans or scores with this name")
	f.StringVar(&t.kind, "kind", "", "only calls of this kind: chat, embedding or rerank")
	f.StringVar(&t.source, "source", "", "only scores from this source")
	f.StringVar(&t.arrivedAfter, "arrived-after", "", "only rows that the server stored from this time on, whenever they happened")
	f.StringVar(&t.arrivedBefore, "arrived-before", "", "only rows that the server stored before this time")
	f.Var(cli.OptionalText{Value: &t.cacheCause}, "cache-cause", cli.CacheCauseHelp)
	t.filter.AddFlags(p, f, "only calls that invoked this tool")
	t.trace = f.Lookup("trace").Value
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
		field := protoreflect.Name(strings.ReplaceAll(flag.Name, "-", "_"))
		switch {
		case !flag.Changed:
		case request == nil:
			return cli.Usagef("--%s needs --table calls, traces, spans or scores", flag.Name)
		case slices.Contains([]string{"table", "text", "tag", "trace"}, flag.Name):
		case request.ProtoReflect().Descriptor().Fields().ByName(field) == nil:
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

	// arrival has only the bounds on the arrival, which have the same names in every list.
	arrival pb.ListCallsRequest
	columns []tableColumn
	out     tablefile.Writer
	warned  map[string]bool
	// session is the entry of Sessions that is being written, or "".
	session string
	// selectedBy has the entry of Sessions that first selected a session, if there are several.
	selectedBy map[string]string
}

// Write writes the table.
func (e *TableExport) Write(ctx context.Context, w io.Writer) (err error) {
	e.arrival.ArrivedAfter, e.arrival.ArrivedBefore, err = e.Call.ParseHalfOpenRange("arrived-", e.arrivedAfter, e.arrivedBefore)
	if err != nil {
		return err
	}
	e.Call.WarnIfFuture("arrived-after", e.arrival.ArrivedAfter)
	facts, texts := map[string]func() (facts, texts []tableColumn){
		"calls": callColumns, "traces": traceColumns, "spans": spanColumns, "scores": scoreColumns,
	}[e.Table]()
	e.columns = slices.Concat(facts, sessionColumns())
	if e.withText {
		e.columns = append(e.columns, texts...)
	}
	if e.selectsByArrival() { // only then, so that the files of an existing job keep one schema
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
	for _, ref := range refs {
		e.session = ref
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
		req := &pb.ListCallsRequest{Limit: limit, Kind: cmp.Or(e.kind, "all")}
		return writePages(ctx, e, e.Call.Usage().ListCalls, req, (*pb.ListCallsResponse).GetCalls)
	case "traces":
		req := &pb.ListTracesRequest{Limit: limit, Name: e.name, WithoutContent: !e.withText, WholeTexts: e.withText}
		if id := e.trace.String(); id != "" {
			if err := e.Call.ResolveTrace(ctx, &id); err != nil {
				return err
			}
			req.TraceIds = []string{id}
		}
		return writePages(ctx, e, traces.ListTraces, req, (*pb.ListTracesResponse).GetTraces)
	case "spans":
		req := &pb.ListSpansRequest{PageSize: limit, Name: e.name, OrderBy: "time", WithContent: e.withText}
		return writePages(ctx, e, traces.ListSpans, req, (*pb.ListSpansResponse).GetSpans)
	default:
		req := &pb.ListScoresRequest{Limit: limit, Name: e.name, Source: e.source}
		return writePages(ctx, e, graphgrpc.NewScoreServiceClient(e.Call.Conn).List, req, (*pb.ListScoresResponse).GetScores)
	}
}

// fill sets the filters of a request.
func (e *TableExport) fill(ctx context.Context, req proto.Message) error {
	err := e.filter.Fill(ctx, e.Call, req)
	more := &pb.UsageRequest{User: e.User, CacheCause: e.cacheCause}
	if err == nil && e.session != "" {
		more.SessionId, more.SessionKey, err = e.Call.SelectSessions(ctx, e.session)
	}
	if err != nil {
		return err
	}
	cli.CopyFields(req, more)
	cli.CopyFields(req, &e.arrival)
	return e.Call.CheckFilters(ctx, req)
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
	if err := e.fill(ctx, req); err != nil {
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
			if e.selectsByArrival() && !e.includesArrival(arrivalOf(item)) {
				return errors.New("the server is too old for --arrived-after and --arrived-before; upgrade it")
			}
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

func (e *TableExport) selectsByArrival() bool { return e.arrivedAfter+e.arrivedBefore != "" }

// includesArrival reports whether a row has an arrival within the bounds, which an older server ignores.
func (e *TableExport) includesArrival(at *timestamppb.Timestamp) bool {
	after, before := e.arrival.ArrivedAfter, e.arrival.ArrivedBefore
	tooEarly := after != nil && at.AsTime().Before(after.AsTime())
	tooLate := before != nil && !at.AsTime().Before(before.AsTime())
	return at != nil && !tooEarly && !tooLate
}

// isRepeat reports whether an earlier --session has selected a session too, by its key or its id.
func (e *TableExport) isRepeat(sessionID string) bool {
	if len(e.Sessions) < 2 || sessionID == "" {
		return false
	}
	e.selectedBy[sessionID] = cmp.Or(e.selectedBy[sessionID], e.session)
	return e.selectedBy[sessionID] != e.session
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
	responseID := func(r *tableRow) string { return r.item.(interface{ GetResponseId() string }).GetResponseId() }
	responses, err := e.nodes(ctx, rows, responseID)
	if err != nil {
		return err
	}
	promptID := func(r *tableRow) string {
		if trace, ok := r.item.(*pb.TraceSummary); ok {
			return trace.PromptId
		}
		return responses[responseID(r)].GetResponse().GetPromptId()
	}
	prompts, err := e.nodes(ctx, rows, promptID)
	for _, r := range rows {
		span, _ := r.item.(*pb.Span)
		r.input = cmp.Or(span.GetInput(), prompts[promptID(r)].GetPrompt().GetContent())
		r.output = cmp.Or(span.GetOutput(), responses[responseID(r)].GetResponse().GetContent())
		if trace, ok := r.item.(*pb.TraceSummary); ok {
			r.input = wholeText(trace.Question, r.input)
			r.output = wholeText(trace.Answer, r.output)
		}
	}
	return err
}

// wholeText returns a listed question or answer. Servers before 0.5.0 ignore whole_texts, and list only its beginning.
func wholeText(listed, ofCall string) string {
	const excerptRunes = 200
	if len([]rune(listed)) == excerptRunes && strings.HasPrefix(ofCall, listed) {
		return ofCall
	}
	return listed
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
