package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

// Bounds that keep the results within replyBytes.
const (
	maxRecallChars           = 12_000
	maxRecallItems           = 25
	maxProfileItems          = 100
	defaultTurns, maxTurns   = 20, 100
	defaultListed, maxListed = 50, 100
	maxWhyNodes              = 40
	maxWhyEdges              = 100
	labelBytes               = 128
)

func (s *server) addMemoryTools() {
	addTool(s, "remember", replaces, "Store one lasting fact, preference or decision, worded so that it is clear without this "+
		"conversation. To correct a memory, pass its id as supersedes.", (*Client).remember)
	addTool(s, "recall", reads, "Find the memories, entities and past conversation turns that are relevant to a question, best "+
		"first. It matches words, so include the specific ones. Pinned memories always come first; otherwise the result is "+
		"empty if nothing is relevant.", (*Client).recall)
	addTool(s, "list_memories", reads, "List what is remembered, newest first.", (*Client).listMemories)
	addTool(s, "get_session", reads, "Read the latest turns of a recorded conversation, oldest first.", (*Client).getSession)
	addTool(s, "why", reads, "Show what a memory or an answer was derived from or, with downstream, what it has influenced.", (*Client).why)
	addTool(s, "forget", deletes, "Delete a memory by its id or its key. The id of an item of the kind observation deletes only "+
		"that observation; that of an entity deletes the entity with all its observations and relations.", (*Client).forget)
}

type rememberInput struct {
	Text       string            `json:"text"`
	Key        string            `json:"key,omitempty" jsonschema:"a name for the memory; it replaces the memory with this key"`
	Supersedes string            `json:"supersedes,omitempty" jsonschema:"id of a memory that this one corrects; its key and metadata are the defaults"`
	SourceIDs  []string          `json:"source_ids,omitempty" jsonschema:"ids of the turns, sessions or memories that it comes from"`
	Metadata   map[string]string `json:"metadata,omitempty"`
	TTLSeconds float64           `json:"ttl_seconds,omitempty" jsonschema:"delete it after this time"`
	Pinned     *bool             `json:"pinned,omitempty" jsonschema:"recall it for every query; only for the few facts that always matter"`
	SaidAt     string            `json:"said_at,omitempty" jsonschema:"when it was said, if not now: RFC 3339, a date, or an age such as 7d"`
	User       string            `json:"user,omitempty" jsonschema:"the user whom it is about"`
	Cues       string            `json:"cues,omitempty" jsonschema:"8 to 15 words that name the requests for which it matters although they do not mention it; for 'Has a cat': pets, plants, furniture, travel"`
	Basic      bool              `json:"basic,omitempty" jsonschema:"it is about the user's diet, health, home, household, work or tools"`
}

// metadataWithCues returns the metadata with the entries for Cues and Basic.
func (in rememberInput) metadataWithCues() map[string]string {
	entries := map[string]string{}
	if in.Cues != "" {
		entries[stored.CuesMetadata] = in.Cues
	}
	if in.Basic {
		entries[stored.BasicMetadata] = "true"
	}
	return merged(in.Metadata, entries)
}

type remembered struct {
	ID       string   `json:"id"`
	Warnings []string `json:"warnings,omitempty"`
}

func (c *Client) remember(ctx context.Context, in rememberInput) (remembered, error) {
	if in.Text == "" {
		return remembered{}, errors.New("text is empty")
	}
	saidAt, err := timetext.Parse(in.SaidAt, time.Now(), time.UTC)
	if err != nil {
		return remembered{}, fmt.Errorf("said_at %w", err)
	}
	for i, id := range in.SourceIDs {
		in.SourceIDs[i] = memoryID(id)
	}
	if memoryID(in.Supersedes) != in.Supersedes {
		return remembered{}, errors.New("supersedes names an observation: forget it, and add the new one with add_observations")
	}
	in.Metadata = in.metadataWithCues()
	if in.Supersedes != "" {
		old, err := c.memories().Get(ctx, &pb.MemoryRef{Id: in.Supersedes})
		if err != nil {
			return remembered{}, err
		}
		if in.Key == "" && old.Key != old.Id && slices.Equal(old.Namespace, c.Namespace) {
			in.Key = old.Key
		}
		// Without any metadata, the server inherits it. Cues do not count.
		if len(c.Metadata) > 0 && len(stored.WithoutCues(in.Metadata)) == 0 {
			in.Metadata = merged(stored.SuccessorMetadata(old), in.Metadata)
		}
	}
	m, err := c.memories().Put(ctx, &pb.PutMemoryRequest{
		Namespace: c.Namespace, Key: in.Key, Text: in.Text, Supersedes: in.Supersedes, SourceIds: in.SourceIDs,
		Metadata: merged(in.Metadata, c.Metadata), TtlSeconds: in.TTLSeconds, Pinned: in.Pinned, SaidAt: saidAt, User: in.User,
	})
	return remembered{ID: m.GetId(), Warnings: m.GetWarnings()}, err
}

type recallInput struct {
	Query        string   `json:"query"`
	Limit        int32    `json:"limit,omitempty" jsonschema:"most items; default 10, at most 25; with profile 100"`
	MaxChars     int32    `json:"max_chars,omitempty" jsonschema:"size of the text; default 4000, 200 to 12000"`
	MinRelevance *float64 `json:"min_relevance,omitempty" jsonschema:"0 to 1; pass 0 to get weak matches too"`
	MemoriesOnly bool     `json:"memories_only,omitempty" jsonschema:"leave out conversation turns"`
	Fill         bool     `json:"fill,omitempty" jsonschema:"add other memories, newest first, while they fit"`
	User         string   `json:"user,omitempty" jsonschema:"only the memories and turns of this user"`
	Profile      bool     `json:"profile,omitempty" jsonschema:"begin with the user's memories, matching or not; needs user, unless the connection has a user or a namespace"`
}

type recalledItem struct {
	ID           string  `json:"id"`
	Kind         string  `json:"kind"`
	Relevance    float32 `json:"relevance"`
	SessionID    string  `json:"session_id,omitempty"`
	Truncated    bool    `json:"truncated,omitempty"`
	Pinned       bool    `json:"pinned,omitempty"`
	Observation  string  `json:"observation,omitempty" jsonschema:"the observation of an entity that the id names"`
	SupersededBy string  `json:"superseded_by,omitempty" jsonschema:"id of the memory that corrects what this turn says"`
}

type recalled struct {
	// Text keeps its recalled-context tags, so that it is not indexed again when the tool call is recorded.
	Text     string         `json:"text"`
	Items    []recalledItem `json:"items" jsonschema:"one for each entry of the text, in the same order"`
	Warnings []string       `json:"warnings,omitempty"`
}

func (c *Client) recall(ctx context.Context, in recallInput) (recalled, error) {
	most := int32(maxRecallItems)
	if in.Profile {
		most = maxProfileItems
	}
	if in.Fill {
		in.Limit = cmp.Or(in.Limit, most)
	}
	// A namespace alone excludes all turns. The server would add those of the user, which are outside this agent's scope.
	if in.User != "" && len(c.Namespace) > 0 && len(c.Metadata) == 0 {
		in.MemoriesOnly = true
	}
	reply, err := c.memories().Recall(ctx, &pb.RecallRequest{
		Q: in.Query, Namespace: c.Namespace, Metadata: c.Metadata, User: in.User, MemoriesOnly: in.MemoriesOnly, Fill: in.Fill,
		Limit: min(in.Limit, most), MaxChars: min(in.MaxChars, maxRecallChars), MinRelevance: in.MinRelevance, Profile: in.Profile,
	})
	out := recalled{Text: reply.GetText(), Items: []recalledItem{}, Warnings: reply.GetWarnings()}
	for _, item := range reply.GetItems() {
		r := recalledItem{
			ID: item.Id, Kind: item.Kind, Relevance: float32(int(100*item.Relevance)) / 100, SessionID: item.SessionId,
			Truncated: item.Truncated, Pinned: item.Pinned, SupersededBy: item.SupersededBy,
		}
		if item.Kind == "memory" {
			r.identify(item)
		}
		out.Items = append(out.Items, r)
	}
	return out, err
}

type listInput struct {
	Limit      int32  `json:"limit,omitempty" jsonschema:"most memories; default 50, at most 100. Fewer memories are cut less"`
	PinnedOnly bool   `json:"pinned_only,omitempty"`
	PageToken  string `json:"page_token,omitempty" jsonschema:"next_page_token of a result, for the older memories"`
	User       string `json:"user,omitempty" jsonschema:"only the memories of this user"`
}

type listedMemory struct {
	ID     string `json:"id"`
	Kind   string `json:"kind"`
	Key    string `json:"key,omitempty"`
	Time   string `json:"time"`
	Text   string `json:"text"`
	Pinned bool   `json:"pinned,omitempty"`
}

type memoryPage struct {
	Memories      []listedMemory `json:"memories"`
	NextPageToken string         `json:"next_page_token,omitempty" jsonschema:"set if there may be older memories"`
	Warnings      []string       `json:"warnings,omitempty"`
}

func (c *Client) listMemories(ctx context.Context, in listInput) (memoryPage, error) {
	page, err := c.memories().List(ctx, &pb.ListMemoriesRequest{
		Namespace: c.Namespace, Metadata: c.Metadata, User: in.User, PinnedOnly: in.PinnedOnly, NewestFirst: true,
		Limit: min(cmp.Or(in.Limit, defaultListed), maxListed), PageToken: in.PageToken,
	})
	const framingBytes = 230 + labelBytes // of a memory and its key
	share := replyBytes/max(len(page.GetMemories()), 1) - framingBytes
	out := memoryPage{Memories: []listedMemory{}, NextPageToken: page.GetNextPageToken(), Warnings: page.GetWarnings()}
	for _, m := range page.GetMemories() {
		listed := listedMemory{
			ID: m.Id, Kind: kindOf(m.Namespace), Time: timeOf(stored.SaidAt(m)), Text: clip(m.Text+m.Json, share), Pinned: m.Pinned,
		}
		if m.Key != m.Id {
			listed.Key = clip(m.Key, labelBytes)
		}
		out.Memories = append(out.Memories, listed)
	}
	return out, err
}

type sessionInput struct {
	Session   string `json:"session" jsonschema:"a session_id, or the session_key that the application gave it; a key selects all its sessions"`
	Limit     int32  `json:"limit,omitempty" jsonschema:"most turns; default 20, at most 100. Fewer turns are cut less"`
	PageToken string `json:"page_token,omitempty" jsonschema:"next_page_token of a result, for the turns before it"`
	User      string `json:"user,omitempty" jsonschema:"only the sessions of this user"`
	After     string `json:"after,omitempty" jsonschema:"only turns from this time on: RFC 3339, a date, yesterday, or an age such as 90m or 7d"`
	Before    string `json:"before,omitempty" jsonschema:"only turns before this time; the same date as after selects that day"`
	TimeZone  string `json:"time_zone,omitempty" jsonschema:"IANA zone of after and before; default UTC"`
}

type turn struct {
	ID        string `json:"id"`
	Role      string `json:"role"`
	Time      string `json:"time"`
	Tool      string `json:"tool,omitempty"`
	Arguments string `json:"arguments,omitempty"`
	Text      string `json:"text"`
}

type sessionPage struct {
	SessionID     string   `json:"session_id" jsonschema:"of the latest turn"`
	Turns         []turn   `json:"turns"`
	NextPageToken string   `json:"next_page_token,omitempty" jsonschema:"set if there may be earlier turns"`
	Warnings      []string `json:"warnings,omitempty"`
}

// query returns the request for the turns, without their session.
func (in sessionInput) query(now time.Time) (*pb.QueryRequest, error) {
	zone, err := timetext.LoadZone(in.TimeZone)
	if err != nil {
		return nil, fmt.Errorf("time_zone %w", err)
	}
	req := &pb.QueryRequest{User: in.User, Limit: min(cmp.Or(in.Limit, defaultTurns), maxTurns), PageToken: in.PageToken, SkipTotal: true}
	req.After, req.Before, err = timetext.ParseRange(in.After, in.Before, now, zone)
	if req.Before != nil { // this bound is inclusive
		req.Before = timestamppb.New(req.Before.AsTime().Add(-time.Nanosecond))
	}
	return req, err
}

func (c *Client) getSession(ctx context.Context, in sessionInput) (out sessionPage, err error) {
	req, err := in.query(time.Now())
	if err != nil {
		return out, err
	}
	session, err := c.resolveSession(ctx, in.Session)
	if err != nil {
		return out, err
	}
	if session.MatchedBy == "session_key" {
		req.SessionKey = in.Session
	} else {
		req.SessionId = &session.Id
	}
	page, err := c.queryTurns(ctx, req)
	if err != nil {
		return out, err
	}
	withheld, err := quarantined(ctx, c, page.Nodes)
	if err != nil {
		return out, err
	}
	page.Nodes = slices.DeleteFunc(page.Nodes, func(n *pb.Node) bool { return withheld[n.Id] })
	const framingBytes = 300 // of a turn
	share := replyBytes/max(len(page.Nodes), 1) - framingBytes
	out = sessionPage{SessionID: session.Id, Turns: []turn{}, NextPageToken: page.NextPageToken, Warnings: page.Warnings}
	for _, n := range slices.Backward(page.Nodes) {
		out.SessionID = n.SessionId
		if p := n.GetPrompt(); p != nil {
			out.Turns = append(out.Turns, turn{ID: n.Id, Role: "user", Time: timeOf(p.Timestamp), Text: clip(p.Content, share)})
		} else if r := n.GetResponse(); r != nil {
			out.Turns = append(out.Turns, turn{ID: n.Id, Role: "assistant", Time: timeOf(r.Timestamp), Text: clip(r.Content, share)})
		} else if t := n.GetToolInvocation(); t != nil {
			out.Turns = append(out.Turns, turn{
				ID: n.Id, Role: "tool", Time: timeOf(t.Timestamp), Tool: clip(t.ToolName, labelBytes),
				Arguments: clip(t.Parameters, share/4), Text: clip(t.GetResult()+t.GetError(), share/2),
			})
		}
	}
	return out, nil
}

// queryTurns returns a page without sessions and asides, and reads further nodes in their place.
func (c *Client) queryTurns(ctx context.Context, req *pb.QueryRequest) (*pb.QueryResponse, error) {
	const maxQueries = 100
	var turns []*pb.Node
	for queries := 1; ; queries++ {
		page, err := graphgrpc.NewMemoryGraphServiceClient(c.Conn).Query(ctx, req)
		if err != nil {
			return nil, err
		}
		req.PageToken = page.NextPageToken
		req.Limit = 0
		for _, n := range page.Nodes {
			if n.GetSession() != nil || stored.IsAside(stored.Call(n)) {
				req.Limit++
			} else {
				turns = append(turns, n)
			}
		}
		if req.Limit == 0 || req.PageToken == "" || queries == maxQueries {
			page.Nodes = turns
			return page, nil
		}
	}
}

func timeOf(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.RFC3339) }

func isUUID(text string) bool { return uuid.Validate(text) == nil }

// resolveSession returns the session with an id or an id prefix, or the newest with a key.
func (c *Client) resolveSession(ctx context.Context, ref string) (*pb.Reference, error) {
	if ref == "" {
		return nil, errors.New("session is empty: pass a session_id or a session_key")
	}
	reply, err := graphgrpc.NewUsageServiceClient(c.Conn).Resolve(ctx, &pb.ResolveRequest{Ref: ref, Kind: "session"})
	switch matches := reply.GetMatches(); {
	case err != nil:
		return nil, err
	case len(matches) > 1 && matches[0].MatchedBy == "id_prefix":
		return nil, fmt.Errorf("the ids of several sessions begin with %q: pass the whole id", ref)
	case len(matches) > 0:
		return matches[0], nil
	case len(reply.Warnings) > 0:
		return nil, fmt.Errorf("no session has the id or session_key %.200q, but %s", ref, reply.Warnings[0])
	}
	return nil, fmt.Errorf("no session has the id or session_key %.200q", ref)
}

type whyInput struct {
	ID         string `json:"id" jsonschema:"id of a memory, a turn or a session, or the call_id of a model call"`
	Downstream bool   `json:"downstream,omitempty"`
}

type whyNode struct {
	ID        string `json:"id"`
	Kind      string `json:"kind"`
	Name      string `json:"name,omitempty"`
	Text      string `json:"text,omitempty"`
	SessionID string `json:"session_id,omitempty"`
	Deleted   bool   `json:"deleted,omitempty"`
}

type whyEdge struct {
	From         string `json:"from"`
	Relation     string `json:"relation"`
	To           string `json:"to"`
	Inferred     bool   `json:"inferred,omitempty"`
	UpdatedSince bool   `json:"updated_since,omitempty"`
}

type whyResult struct {
	Nodes     []whyNode `json:"nodes"`
	Edges     []whyEdge `json:"edges"`
	Truncated bool      `json:"truncated,omitempty" jsonschema:"there is more: call why on one of the last nodes"`
}

func (c *Client) why(ctx context.Context, in whyInput) (whyResult, error) {
	req := &pb.ProvenanceRequest{NodeId: memoryID(in.ID), Limit: maxWhyNodes}
	if in.Downstream {
		req.Direction = "downstream"
	}
	reply, err := graphgrpc.NewProvenanceServiceClient(c.Conn).Provenance(ctx, req)
	if err != nil {
		return whyResult{}, err
	}
	withheld, err := quarantined(ctx, c, reply.Nodes)
	if err != nil {
		return whyResult{}, err
	}
	edges := reply.GetEdges()
	out := whyResult{Nodes: []whyNode{}, Edges: []whyEdge{}, Truncated: reply.GetTruncated() || len(edges) > maxWhyEdges}
	for _, n := range reply.GetNodes() {
		if n.Archived && n.Text == "" {
			n.Text = "(archived; an admin can restore its session)"
		}
		if withheld[n.Id] {
			n.Name, n.Text = "", withheldText
		}
		kind := strings.ToLower(strings.TrimPrefix(n.Type.String(), "NODE_TYPE_"))
		out.Nodes = append(out.Nodes, whyNode{n.Id, kind, clip(n.Name, labelBytes), n.Text, n.SessionId, n.Deleted})
	}
	for _, e := range edges[:min(len(edges), maxWhyEdges)] {
		out.Edges = append(out.Edges, whyEdge{e.FromNodeId, e.Relation, e.ToNodeId, e.Inferred, e.Properties["updated_since"] == "true"})
	}
	return out, nil
}
