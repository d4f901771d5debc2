package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const hitsPerPage = 20

// A run is a piece of a snippet.
type run struct {
	Text  string
	Match bool
}

// A signal is one reason for the rank of a hit.
type signal struct {
	Name, Meaning string
	Share         float64
}

var signalMeanings = map[string]string{
	"words": "its own words match", "neighbors": "the turns next to it match", "session": "its session matches as a whole",
	"speaker": "the query is about its speaker", "date": "the query names its date", "id": "the query is its id",
	"vector": "its meaning is close to the query", "trace": "the query is the id of its trace",
	"exact": "it has the path or identifier exactly as in the query",
}

type hit struct {
	*pb.SearchHit
	Entry   *entry
	Runs    []run
	Signals []signal
	Ticked  bool
	// User is that of a memory. Other hits have the user of their session.
	User string
}

// splitSnippet cuts a snippet at its highlights, which count code points.
func splitSnippet(snippet string, highlights []*pb.TextRange) (runs []run) {
	text, at := []rune(snippet), 0
	for _, h := range highlights {
		if start, end := int(h.GetStart()), int(h.GetEnd()); at <= start && start < end && end <= len(text) {
			runs = append(runs, run{string(text[at:start]), false}, run{string(text[start:end]), true})
			at = end
		}
	}
	return append(runs, run{string(text[at:]), false})
}

func newHit(v *visit, h *pb.SearchHit) hit {
	n := h.GetNode()
	e := &entry{Kind: kindSystem, Name: cmp.Or(n.GetTemplate().GetName(), n.GetRecording().GetRole(), documentName(n), enumName(n.GetType()))}
	switch {
	case n.GetSession() != nil:
		e.Name = "Session"
	case n.GetPrompt() != nil:
		e.Kind, e.Name = kindUser, "User"
	case n.GetResponse() != nil:
		describeResponse(e, n.GetResponse(), n.GetRecording())
	case n.GetToolInvocation() != nil:
		e.Kind = kindTool
		e.Name = n.GetToolInvocation().GetToolName()
		e.Status = n.GetToolInvocation().GetStatus()
	}
	e.Time = v.When(cmp.Or(timeOf(n), n.GetRecording().GetDocument().GetRetrievedAt(), n.GetCreatedAt()))
	var signals []signal
	for name, value := range h.GetSignals() {
		signals = append(signals, signal{name, signalMeanings[name], ratio(value, h.GetScore())})
	}
	slices.SortFunc(signals, func(a, b signal) int { return cmp.Or(cmp.Compare(b.Share, a.Share), strings.Compare(a.Name, b.Name)) })
	return hit{
		SearchHit: h, Entry: e, User: userIn(stored.Memory(n).GetMetadata()), Runs: splitSnippet(h.GetSnippet(), h.GetHighlights()), Signals: signals,
		Ticked: slices.Contains(v.r.PostForm["trace_id"], h.TraceId),
	}
}

// SessionID returns the session of the hit, which may be the hit itself.
func (h hit) SessionID() string {
	return cmp.Or(h.GetNode().GetSession().GetId(), h.GetNode().GetSessionId())
}

// Link returns where the hit is shown: in its conversation, if it is a part of one.
func (h hit) Link(v *visit) string {
	if h.GetNode().GetSession() != nil {
		return strings.TrimSuffix(figures{filters: v.selected}.To(link("sessions", h.GetNode().GetId())), "?")
	}
	if timeOf(h.GetNode()) == nil {
		return link("nodes", h.GetNode().GetId())
	}
	return v.WithSelection(linkInSession(h.GetNode().GetSessionId(), h.GetNode().GetId()))
}

func (c *console) searchRequest(v *visit) (*pb.SearchRequest, error) {
	selected, err := c.selection(v)
	if err != nil {
		return nil, err
	}
	req := selection.Copy(&pb.SearchRequest{
		Q: v.Param("q"), Limit: hitsPerPage, PageToken: v.Param("page"), OrderBy: v.Param("order"),
		Model: v.Param("model"), Agent: v.Param("agent"), Status: v.Param("status"), MatchesOnly: true, SessionMetadata: selected.Metadata,
		Types: []pb.NodeType{
			stored.PromptType, stored.ResponseType, stored.ToolType, stored.TemplateType, stored.MemoryType, stored.SessionType,
		},
	}, selected)
	req.Tags = nonEmpty(req.Tags)
	for _, label := range v.selected["without"] {
		if label != "service" { // its field can be empty
			req.WithoutLabels = append(req.WithoutLabels, strings.Replace(label, "tag", "tags", 1))
		}
	}
	if name := v.Param("type"); name != "" {
		number, ok := pb.NodeType_value["NODE_TYPE_"+strings.ToUpper(name)]
		if !ok {
			return nil, badRequest("%.40q is not a type of node.", name)
		}
		req.Types = []pb.NodeType{pb.NodeType(number)}
	}
	if req.Before != nil { // this bound is inclusive
		req.Before = timestamppb.New(req.Before.AsTime().Add(-time.Nanosecond))
	}
	return req, nil
}

func (c *console) searchPage(v *visit) error {
	v.Section = "search"
	var view struct {
		*pb.SearchResponse
		Results []hit
		Labels  map[string]sessionLabel
		Problem string
		// Trace is the query if that is the id of a trace.
		Trace string
		// Listed has the distinct traces of the hits.
		Listed   []string
		Datasets []*pb.Dataset
	}
	req, err := c.searchRequest(v)
	if err == nil && strings.TrimSpace(req.Q) != "" {
		view.SearchResponse, err = graphgrpc.NewSearchServiceClient(c.cfg.Conn).Search(v.ctx, req)
	}
	v.code, view.Problem = explain(err) // the form stays, so that the user can correct it
	v.readLocally()
	sessions := []string{req.GetSessionId()}
	for _, h := range view.GetHits() {
		result := newHit(v, h)
		view.Results = append(view.Results, result)
		sessions = append(sessions, result.SessionID())
		if h.TraceId != "" && !slices.Contains(view.Listed, h.TraceId) {
			view.Listed = append(view.Listed, h.TraceId)
		}
	}
	if len(view.Listed) > 0 && v.Can("writer") {
		datasets, _ := c.datasets().ListDatasets(v.ctx, &pb.ListDatasetsRequest{Limit: maxDatasetNames}) // they are only suggestions
		view.Datasets = datasets.GetDatasets()
	}
	view.Trace = c.traceNamed(v, v.Param("q"))
	view.Labels = c.labels(v, sessions...)
	return v.show("search", "Search", view)
}

// actOnHits is actOnTraces for the traces of the ticked hits, or else of all hits that the page showed.
func (c *console) actOnHits(v *visit) (string, error) {
	ids := v.r.PostForm["trace_id"]
	if len(ids) == 0 {
		ids = v.r.PostForm["listed"]
	}
	ids = nonEmpty(slices.Compact(slices.Sorted(slices.Values(ids))))
	if len(ids) == 0 {
		return "", badRequest("Tick at least one hit.")
	}
	v.r.PostForm["trace_id"] = ids
	return c.actOnTraces(v)
}
