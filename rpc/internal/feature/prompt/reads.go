package prompt

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// GetPrompt returns one version, or a plain template.
func (s *Service) GetPrompt(ctx context.Context, req *pb.PromptRequest) (*pb.Prompt, error) {
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	p, err := get(st.Graph, req)
	if err != nil || !req.Resolve {
		return p, err
	}
	return p, Resolve(p, StoredIn(st.Graph))
}

// get returns a version as it is stored.
func get(v graph.View, req *pb.PromptRequest) (*pb.Prompt, error) {
	if req.Id != "" {
		return getByID(v, req)
	}
	h, err := readHead(v, req.Name)
	if err := cmp.Or(checkName("name", req.Name), err); err != nil {
		return nil, err
	}
	number, err := h.selected(req)
	if err != nil {
		return nil, err
	}
	n, err := h.version(number)
	return describe(n, h.PromptHead), err
}

func getByID(v graph.View, req *pb.PromptRequest) (*pb.Prompt, error) {
	if req.Name != "" || req.Version != nil || req.Label != nil {
		return nil, graph.Invalidf("id", "cannot be combined with name, version or label")
	}
	if err := graph.CheckID("id", req.Id); err != nil {
		return nil, err
	}
	n, err := stored.Decode(v.NodeByID(req.Id))
	if n.GetTemplate() == nil {
		return nil, cmp.Or(err, stored.NotFound("template", "Template", req.Id))
	}
	h, err := readHead(v, n.GetTemplate().Name)
	if err != nil {
		return nil, err
	}
	return h.describeTemplate(n.Node)
}

// ListPromptVersions returns the templates with a name.
func (s *Service) ListPromptVersions(ctx context.Context, req *pb.ListPromptVersionsRequest) (*pb.ListPromptVersionsResponse, error) {
	if req.Name == "" || len(req.Name) > graph.MaxNameBytes { // a plain template may have any other name
		return nil, checkName("name", req.Name)
	}
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	h, err := readHead(st.Graph, req.Name)
	if err != nil {
		return nil, err
	}
	versions, next, err := readPage(ctx, st, req, []graph.Walk{templatesNamed(req.Name)}, func(n stored.Node) (*pb.Prompt, error) {
		return h.describeTemplate(n.Node)
	})
	reply := &pb.ListPromptVersionsResponse{Versions: versions, NextPageToken: next}
	if err != nil || req.PageToken != "" {
		return reply, err
	}
	if len(versions) == 0 {
		return nil, h.notFound("versions")
	}
	reply.LabelMoves = h.Moves
	return reply, nil
}

// ListPrompts returns the prompts, and then the names of plain templates.
func (s *Service) ListPrompts(ctx context.Context, req *pb.ListPromptsRequest) (*pb.ListPromptsResponse, error) {
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	walks := []graph.Walk{{Type: stored.PromptHeadType}}
	if req.IncludeTemplates && req.Label+req.Tag == "" {
		walks = append(walks, graph.Walk{Type: stored.TemplateType})
	}
	prompts, next, err := readPage(ctx, st, req, walks, func(n stored.Node) (*pb.PromptSummary, error) {
		switch h := n.GetRecording().GetPromptHead(); {
		case req.Name != "" && req.Name != h.GetName()+n.GetTemplate().GetName():
			return nil, nil
		case h == nil:
			return summarizeTemplate(st.Graph, n)
		case labelled(h, cmp.Or(req.Label, latest)) == 0, req.Tag != "" && !slices.Contains(h.Tags, req.Tag):
			return nil, nil
		default:
			return summarize(h), nil
		}
	})
	return &pb.ListPromptsResponse{Prompts: prompts, NextPageToken: next}, err
}

func summarize(h *pb.PromptHead) *pb.PromptSummary {
	labels := map[string]int32{latest: labelled(h, latest)}
	for _, l := range h.Labels {
		labels[l.Label] = l.ToVersion
	}
	return &pb.PromptSummary{
		Name: h.Name, Type: typeName(h.Chat), Versions: h.Versions, Labels: labels, Tags: h.Tags, UpdatedAt: h.UpdatedAt,
	}
}

// summarizeTemplate returns nil unless n is the newest template of a name that no prompt has.
func summarizeTemplate(v graph.View, n stored.Node) (*pb.PromptSummary, error) {
	name := n.GetTemplate().GetName()
	for newest, err := range v.Walk(templatesNamed(name)) {
		if err != nil || newest.Position != n.Record.Position {
			return nil, err
		}
		break
	}
	if h, err := readHead(v, name); err != nil || len(h.Versions) > 0 {
		return nil, err
	}
	return &pb.PromptSummary{Name: name, Type: "template", UpdatedAt: n.CreatedAt}, nil
}

type pageRequest interface {
	proto.Message
	GetLimit() int32
	GetPageToken() string
}

// readPage returns a page of a list that consists of one or two walks. The lowest bit of a token says which one it
// continues. entryOf returns nil to skip a node.
func readPage[T proto.Message](
	ctx context.Context, st *txn.Snapshot, req pageRequest, walks []graph.Walk, entryOf func(stored.Node) (T, error),
) (entries []T, next string, err error) {
	tokens := st.PageTokens(req)
	limit, limitErr := txn.Limit(req.GetLimit())
	cursor, err := tokens.Cursor(req.GetPageToken())
	if err := cmp.Or(limitErr, err); err != nil {
		return nil, "", err
	}
	first := 0
	if cursor != nil {
		first = int(cursor.Position & 1)
		walks[first].From = &graph.Place{Time: cursor.Time, Position: cursor.Position >> 1}
	}
	page := txn.NewPage[T](ctx, limit)
	for i := first; i < len(walks); i++ {
		for n, err := range stored.Walk(st.Graph, walks[i]) {
			var entry T
			if err == nil {
				entry, err = entryOf(n)
			}
			if err == nil && entry.ProtoReflect().IsValid() {
				_, err = page.Add(entry, graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position<<1 | graph.Position(i)})
			}
			if err != nil || page.Next != nil {
				return page.Items, tokens.Token(page.Next), err
			}
		}
	}
	return page.Items, "", nil
}
