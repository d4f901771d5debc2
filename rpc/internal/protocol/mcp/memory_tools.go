package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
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

// maxPageReads bounds the reads that fill one page.
const maxPageReads = 100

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
	if err := c.checkRemembered(ctx, in); err != nil {
		return remembered{}, err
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

// checkRemembered refuses a memory that would name another user, or change or cite what is outside the connection's scope.
func (c *Client) checkRemembered(ctx context.Context, in rememberInput) error {
	ids := []string{in.Supersedes}
	if user := c.user(); user != "" {
		for _, key := range subject.UserKeys() {
			if other := in.Metadata[key]; other != "" && other != cmp.Or(c.Metadata[key], user) {
				return errors.New("metadata names another user than this connection does")
			}
		}
		ids = append(ids, in.SourceIDs...)
	}
	if in.Key != "" && len(c.Metadata) > 0 {
		old, err := c.memories().BatchGet(ctx, &pb.BatchGetMemoriesRequest{Refs: []*pb.MemoryRef{{Namespace: c.Namespace, Key: in.Key}}})
		if err == nil {
			err = c.checkInScope(ctx, idsOf(old.Memories)...)
		}
		if errors.Is(err, errNotInScope) {
			return errors.New("a memory outside this connection's scope has this key: use another key")
		} else if err != nil {
			return err
		}
	}
	return c.checkInScope(ctx, ids...)
}

type recallInput struct {
	Query        string   `json:"query"`
	Limit        int32    `json:"limit,omitempty" jsonschema:"most items; default 10, at most 25; with profile 100"`
	MaxChars     int32    `json:"max_chars,omitempty" jsonschema:"size of the text; default 4000, 200 to 12000"`
	MinRelevance *float64 `json:"min_relevance,omitempty" jsonschema:"0 to 1; pass 0 to get weak matches too"`
	MemoriesOnly bool     `json:"memories_only,omitempty" jsonschema:"leave out conversation turns"`
	Fill         bool     `json:"fill,omitempty" jsonschema:"add other memories, newest first, while they fit"`
	User         string   `json:"user,omitempty" jsonschema:"whose memories and turns to read, unless the connection has a user"`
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
	SupersededBy string  `json:"superseded_by,omitempty" jsonschema:"id of the memory that corrects what this turn says, or that has lapsed"`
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
	User       string `json:"user,omitempty" jsonschema:"whose memories to list, unless the connection has a user"`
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
	page, err := c.listCurrent(ctx, &pb.ListMemoriesRequest{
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

// listCurrent returns a page of the memories that a model may get, and reads further ones in place of the others.
func (c *Client) listCurrent(ctx context.Context, req *pb.ListMemoriesRequest) (*pb.ListMemoriesResponse, error) {
	var current []*pb.Memory
	for reads := 1; ; reads++ {
		page, err := c.memories().List(ctx, req)
		if err != nil {
			return nil, err
		}
		restricted, err := c.restrictions(ctx, req.User, idsOf(page.Memories))
		if err != nil {
			return nil, err
		}
		req.PageToken = page.NextPageToken
		req.Limit = 0
		for _, m := range page.Memories {
			if restricted[m.Id] != nil {
				req.Limit++
			} else {
				current = append(current, m)
			}
		}
		if req.Limit == 0 || req.PageToken == "" || reads == maxPageReads {
			page.Memories = current
			return page, nil
		}
	}
}
