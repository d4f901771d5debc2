package recorded

// This file reads a context in pages. An entry names only the one before it, so a page is read backward from a later
// entry. Its token carries waypoints: ids of later entries, at distances that double. Reading n messages in pages then
// takes about n·log(pages)/2 reads of entries.

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// waypointSpacing is the least distance between waypoints, in messages.
const waypointSpacing = 16

// load reads the entries with an index from first up to end.
func (c *Context) load(first, end int) {
	runStart := 0
	for _, run := range stored.Call(c.Response).GetContext() {
		runEnd := runStart + int(run.Count)
		if first < runEnd && runStart < end {
			c.loadRun(max(first, runStart), min(end, runEnd), runEnd-1, run.LastEntryId)
		}
		runStart = runEnd
	}
}

// loadRun is load within one run, whose last entry has an index and an id. It starts at the nearest waypoint that exists:
// a merge of sessions may have replaced some.
func (c *Context) loadRun(first, end, last int, id string) {
	for i, waypoint := range c.waypoints {
		if end-1 <= i && i < last && stored.Entry(c.Node(waypoint)) != nil {
			last = i
			id = waypoint
		}
	}
	for i := last; i >= first && c.Err == nil; i-- {
		if i%waypointSpacing == waypointSpacing-1 {
			c.reached[i] = id
		}
		c.entries[i] = stored.Entry(c.Decode(c.View.NodeByID(id)))
		id = c.entries[i].GetParentId()
	}
}

// A contextCursor is the content of a page token.
type contextCursor struct {
	// Next is the index of the page's first message.
	Next int `json:"n"`
	// Runs is a digest of the context. The waypoints do not apply to a call whose input was replaced since.
	Runs      []byte         `json:"r"`
	Waypoints map[int]string `json:"w"`
}

func (c *Context) digestOfRuns() []byte {
	return stored.PlainKey(string(graph.Encode(&pb.ModelCall{Context: stored.Call(c.Response).GetContext()})))[:8]
}

// resume takes the waypoints of a token, and returns the index of its page. A token of release 0.2.0 has only the index.
func (c *Context) resume(tokens txn.Tokens, token string) (int, error) {
	if !strings.Contains(token, ".") {
		return tokens.Index(token, c.Len())
	}
	text, err := tokens.VerifyBytes(token)
	if err != nil {
		return 0, err
	}
	var cursor contextCursor
	if json.Unmarshal(text, &cursor) != nil || cursor.Next > c.Len() {
		return 0, graph.Invalidf(tokens.Field, "belongs to another request")
	}
	if slices.Equal(cursor.Runs, c.digestOfRuns()) {
		c.waypoints = cursor.Waypoints
	}
	return cursor.Next, nil
}

// token returns the token of the page that begins at an index. Each waypoint ends an aligned block of messages, so those
// of larger blocks stay valid for later pages.
func (c *Context) token(tokens txn.Tokens, next int) string {
	cursor := contextCursor{Next: next, Runs: c.digestOfRuns(), Waypoints: map[int]string{}}
	for block := waypointSpacing; block < c.Len(); block *= 2 {
		last := (next/block+1)*block - 1
		if id := cmp.Or(c.reached[last], c.waypoints[last]); id != "" {
			cursor.Waypoints[last] = id
		}
	}
	text, _ := json.Marshal(cursor) // it has only numbers and strings
	return tokens.SignBytes(text)
}
