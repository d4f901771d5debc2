package search

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	AwaitConsistency(context.Context) error
	RunQueryHooks(context.Context, *pb.QueryRequest) (afterQuery func(nodes int), err error)
	ScreenQueryText(ctx context.Context, text string) (string, error)
	OpenDerived(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error)
	OpenScoped(ctx context.Context, consumer string, scope derived.Scope) (*txn.Snapshot, *derived.Reader, error)
	TimeRead() func()
}

// Service implements SearchService.
type Service struct {
	graphgrpc.UnimplementedSearchServiceServer
	Graph Graph
	Clock func() time.Time
	// Off refuses searches on this node.
	Off bool
	// Progress returns the share of the data that an index has processed.
	Progress func(consumer string) (float64, error)
	// Scanning is a semaphore for the calls that scan records one by one.
	Scanning chan struct{}
	// Counts may be nil. Its owner passes it the indexer's generations.
	Counts *CountCache
	// Unrestricted makes a search score everybody's documents before it filters them. The answers are the same, which
	// tests verify.
	Unrestricted bool
	// Embed is nil unless an embedding endpoint or the local model is configured.
	Embed Embedder
	// Logger receives the panics of Embed.
	Logger panics.Logger
	// LocalProblem is nil unless Embed uses the local model, which embeds only memories and the prompts of users. It
	// returns why that model is not loaded, or "".
	LocalProblem func(context.Context) string
	// LanguageProblem is set with LocalProblem. It returns why that model does not fit a tenant's memories, or "".
	LanguageProblem func(context.Context, *store.View) (string, error)
	// OmittedSessions and OmittedMemories warn of records that were written with the metadata of a filter but do not
	// show that metadata. Either both fields are set, or neither is.
	OmittedSessions, OmittedMemories selection.Omissions

	recentVectors vectorCache
}

var errSearchOff = &graph.Error{Kind: graph.Precondition, Reason: "SEARCH_OFF", Message: "search is off on this node: start it without --search=off"}

// Search returns a page of the nodes that match a text.
func (s *Service) Search(ctx context.Context, given *pb.SearchRequest) (*pb.SearchResponse, error) {
	if err := Validate(given); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	req := proto.CloneOf(given)
	req.WordsOnly = req.WordsOnly || byTime(req.OrderBy)
	finish, options, err := s.Prepare(ctx, req)
	if err != nil {
		return nil, err
	}
	selected, err := selectionOf(req)
	if err != nil {
		return nil, err
	}
	run, err := s.Begin(ctx, req, Scope{Metadata: selected.Metadata})
	if err != nil {
		return nil, err
	}
	defer run.Rows.Close()
	pages := run.State.PageTokens(given)
	options.Bounded = true
	options.warnOfArchives = true
	if options.From, err = CursorOf(pages, req.PageToken, 0); err != nil {
		return nil, err
	}
	memories, err := run.State.Graph.CountNodes(0, stored.MemoryType)
	if err != nil {
		return nil, err
	}
	// Accept makes the search also read the nodes of earlier pages, so add this test only if there are memories.
	if now := s.Clock(); memories > 0 {
		options.Accept = Both(options.Accept, func(n *pb.Node) bool {
			m := stored.Memory(n)
			return n.Type != stored.MemoryType || stored.Current(m, now) && !stored.HasForgottenStrings(m)
		})
	}
	var warnings []string
	options.Signals, warnings, err = traceSignal(run.State.Graph, req.Q)
	if err == nil && options.Signals == nil {
		options.Signals, warnings, err = idSignal(run.State.Graph, run.Rows.Tx, req.Q)
	}
	if err != nil {
		return nil, err
	}
	reply, next, err := run.Search(req, options)
	if err != nil {
		return nil, err
	}
	reply.Warnings = append(reply.Warnings, warnings...)
	reply.NextPageToken = next.Token(pages)
	hits := len(reply.Hits)
	for _, session := range reply.Sessions {
		hits += len(session.Hits)
	}
	finish(hits)
	return reply, nil
}

// A Run is the searches of one call, on one snapshot. The caller closes Rows.
type Run struct {
	service *Service
	ctx     context.Context
	State   *txn.Snapshot
	Rows    *derived.Reader
	// ForRecall must be set before a recall ranks anything.
	ForRecall bool
	// Warnings say what limited the use of vectors.
	Warnings []string
	// embedded is the text that was embedded, and vector is its vector or nil. similar has the margins of the last
	// search's matches by vector.
	embedded string
	vector   QueryVector
	similar  map[graph.Position]float64
	// embeddingFailed keeps the run from waiting for the endpoint again.
	embeddingFailed bool
	Screened
	// vectorDeadline is zero without KeepDeadline.
	vectorDeadline time.Time
	// scanning is true while the run holds a slot of Service.Scanning.
	scanning bool
	// index is nil until sharedIndex has opened it.
	index *index
}

// Screened says what plugins let the embedding endpoint see of a query.
type Screened struct {
	// Masked, if not nil, is the query as plugins changed it. The endpoint gets it in place of a search's text.
	Masked *string
	// withheld is set if a plugin refused the query or failed, so that the endpoint gets nothing.
	withheld bool
}

// Screen shows plugins the whole text of a query, because a search removes pieces of the text, and a plugin might not
// recognize the rest.
func (s *Service) Screen(ctx context.Context, query string) Screened {
	if s.Embed == nil {
		return Screened{}
	}
	text, err := s.Graph.ScreenQueryText(ctx, query)
	if err != nil || text == query {
		return Screened{withheld: err != nil}
	}
	return Screened{Masked: &text}
}

// Begin screens the query of a request that has passed Prepare, and opens the index. That is current only for the scope,
// so the caller must restrict every search of the run to it.
func (s *Service) Begin(ctx context.Context, req *pb.SearchRequest, scope Scope) (run *Run, err error) {
	if s.Off {
		return nil, errSearchOff
	}
	run = &Run{service: s, ctx: ctx}
	if !req.WordsOnly {
		run.Screened = s.Screen(ctx, req.Q)
	}
	run.State, run.Rows, err = s.Graph.OpenScoped(ctx, Name, scope.forIndexer())
	return run, err
}

// openIndex opens the index on the run's rows, with the service's cache.
func (r *Run) openIndex(tx *derived.Tx) (*index, error) {
	x, err := openIndex(tx)
	if err != nil {
		return nil, err
	}
	x.counts = r.service.Counts
	x.generation = r.Rows.Generation
	x.unrestricted = r.service.Unrestricted
	return x, nil
}

// Search returns a page that fits into a reply, and the cursor of the next page or nil.
func (r *Run) Search(req *pb.SearchRequest, options Options) (*pb.SearchResponse, *Cursor, error) {
	if err := r.startScanning(); err != nil {
		return nil, nil, err
	}
	defer r.stopScanning()
	budget := txn.NewPageBudget(r.ctx, true)
	options.Fits = func(m proto.Message) (bool, error) {
		full, err := budget.Add(m)
		return !full, err
	}
	var err error
	if r.ForRecall {
		options.view = r.State.Graph
		options.index, err = r.sharedIndex()
	} else {
		options.index, err = r.openIndex(r.Rows.Tx)
	}
	if err != nil {
		return nil, nil, err
	}
	options.Now = r.service.Clock()
	if r.service.Embed != nil && !req.WordsOnly {
		options.vectors = r.vectorSignal
	}
	reply, next, err := Search(r.ctx, r.Rows, req, options)
	if err != nil {
		return nil, nil, err
	}
	omitted, err := r.omitted(req)
	reply.Warnings = slices.Concat(reply.Warnings, r.Warnings, omitted)
	return reply, next, err
}

// omitted returns the warnings about the records that the filters of a search cannot match.
func (r *Run) omitted(req *pb.SearchRequest) (warnings []string, err error) {
	selected, err := selectionOf(req)
	if err != nil || len(selected.Metadata) == 0 || r.service.OmittedSessions == nil {
		return nil, err
	}
	if !slices.Equal(req.Types, []pb.NodeType{stored.MemoryType}) {
		warnings, err = r.service.OmittedSessions(r.ctx, r.State, r.Rows.Tx, selected)
	}
	wantsMemories := !req.GroupBySession && (len(req.Types) == 0 || slices.Contains(req.Types, stored.MemoryType))
	if err != nil || !wantsMemories || !selectsMemories(selected.Metadata) {
		return warnings, err
	}
	memories, err := r.service.OmittedMemories(r.ctx, r.State, r.Rows.Tx, selected)
	return append(warnings, memories...), err
}

func (r *Run) startScanning() error {
	select {
	case r.service.Scanning <- struct{}{}:
		r.scanning = true
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r *Run) stopScanning() {
	if r.scanning {
		r.scanning = false
		<-r.service.Scanning
	}
}

// Prepare waits for the call's consistency, and then calls [Service.RunHooks].
func (s *Service) Prepare(ctx context.Context, req *pb.SearchRequest) (finish func(nodes int), o Options, err error) {
	if req.SessionId != "" {
		if req.SessionId, err = graph.CheckSessionID("session_id", req.SessionId); err != nil {
			return nil, o, err
		}
	}
	if err := s.Graph.AwaitConsistency(ctx); err != nil {
		return nil, o, err
	}
	return s.RunHooks(ctx, req)
}

// RunHooks shows a search to plugins as a query whose content filter is the text. Plugins may refuse the search, change
// the text, or narrow it: a hit must also match the query that they return. The caller passes the number of results to finish.
func (s *Service) RunHooks(ctx context.Context, req *pb.SearchRequest) (finish func(nodes int), o Options, err error) {
	query := &pb.QueryRequest{After: req.After, Before: req.Before, Filters: map[string]string{"content": req.Q}}
	if req.SessionId != "" {
		query.SessionId = &req.SessionId
	}
	if len(req.Types) == 1 {
		query.NodeType = &req.Types[0]
	}
	hooked := proto.CloneOf(query)
	finish, err = s.Graph.RunQueryHooks(ctx, hooked)
	if finish == nil {
		finish = func(int) {}
	}
	if err != nil || proto.Equal(query, hooked) {
		return finish, o, err
	}
	req.Q, query = hooked.Filters["content"], proto.CloneOf(hooked)
	delete(query.Filters, "content")
	narrowed, err := graph.NewQuery(query)
	if err != nil {
		return nil, o, err
	}
	return finish, Options{Accept: narrowed.Selects}, Validate(req)
}

// statusWait is how long Status waits for the index before it reports that the index is being built.
const statusWait = time.Second

// Status reports the state of this node's index.
func (s *Service) Status(ctx context.Context, _ *pb.SearchStatusRequest) (*pb.SearchStatusResponse, error) {
	if s.Off {
		return &pb.SearchStatusResponse{State: "off"}, nil
	}
	if err := s.Graph.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	wait, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	_, rows, err := s.Graph.OpenDerived(wait, Name)
	if errors.Is(err, derived.ErrBehind) || errors.Is(err, derived.ErrBuilding) {
		progress, err := s.Progress(Name)
		return &pb.SearchStatusResponse{State: "building", Progress: progress}, err
	} else if err != nil {
		return nil, err
	}
	defer rows.Close()
	reply := &pb.SearchStatusResponse{State: "ready", Progress: 1}
	reply.IndexedNodes, reply.IndexBytes, err = Size(rows)
	return reply, err
}

// Both combines two tests, each of which may be nil.
func Both(a, b func(*pb.Node) bool) func(*pb.Node) bool {
	if a == nil {
		return b
	}
	return func(n *pb.Node) bool { return a(n) && (b == nil || b(n)) }
}
