package vault

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// MaxBatch is how many archives go into one request.
const MaxBatch = 100

// Result is the result for one item of a batch.
type Result struct {
	ID  string
	Err error
}

// entry returns an archive in the form that vaults accept, and its length. The data comes last, so that a vault has
// read the description first.
func entry(item Item) (io.Reader, int64, error) {
	m := item.Manifest
	head, err := json.Marshal(struct {
		ID            string    `json:"id"`
		SessionID     string    `json:"session_id"`
		ArchivedAt    time.Time `json:"archived_at"`
		RetentionDays int       `json:"retention_days"`
		Tags          []string  `json:"tags"`
	}{m.ArchiveID, m.SessionID, m.ArchivedAt, item.RetentionDays, item.tags()})
	if err != nil {
		return nil, 0, err
	}
	doc, size, err := archive.Document(m, item.payload())
	if err != nil {
		return nil, 0, err
	}
	begin := strings.TrimSuffix(string(head), "}") + `,"data":`
	return io.MultiReader(strings.NewReader(begin), doc, strings.NewReader("}")), int64(len(begin)) + size + 1, nil
}

// entries returns a JSON array of entries.
func entries(items []Item) (io.Reader, int64, error) {
	parts, total := []io.Reader{strings.NewReader("[")}, int64(2)
	for i, item := range items {
		if i > 0 {
			parts, total = append(parts, strings.NewReader(",")), total+1
		}
		e, size, err := entry(item)
		if err != nil {
			return nil, 0, err
		}
		parts, total = append(parts, e), total+size
	}
	return io.MultiReader(append(parts, strings.NewReader("]"))...), total, nil
}

// keyOf derives an idempotency key from the content of a request that has none.
func keyOf(content any) string {
	text, _ := json.Marshal(content) // strings and numbers always encode
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// storeBatch tries to store up to MaxBatch archives by one request. There is a result for each.
func (v *remote) storeBatch(ctx context.Context, items []Item) []Result {
	results := make([]Result, len(items))
	fail := func(err error) []Result {
		for i := range results {
			results[i].Err = err
		}
		return results
	}
	for _, item := range items {
		if err := item.check(); err != nil {
			return fail(fmt.Errorf("vault: store_batch: %w", err))
		}
	}
	var said batchReply
	ids := make([]string, len(items))
	for i, item := range items {
		ids[i] = item.Manifest.ArchiveID
	}
	err := v.send(ctx, outbound.Request{Operation: "store_batch", Path: routeBatch, IdempotencyKey: keyOf(ids), Try: true},
		func() (io.Reader, int64, error) { return entries(items) },
		func(body io.Reader) error { return decode(body, &said) })
	if err != nil {
		return fail(classify(err))
	}
	said.sort(items, results)
	return results
}

// batchReply is either of the two responses that vaults send: ["id"], or {archived, failed, total, success_count}.
type batchReply struct {
	archived []string
	failed   map[string]string
}

func (b *batchReply) UnmarshalJSON(text []byte) error {
	var whole struct {
		Archived []json.RawMessage `json:"archived"`
		Failed   []struct {
			SessionID string `json:"session_id"`
			Error     string `json:"error"`
		} `json:"failed"`
	}
	if text[0] == '[' {
		if err := json.Unmarshal(text, &whole.Archived); err != nil {
			return err
		}
	} else if err := json.Unmarshal(text, &whole); err != nil {
		return err
	}
	*b = batchReply{failed: map[string]string{}}
	for _, raw := range whole.Archived {
		var id string
		if json.Unmarshal(raw, &id) != nil {
			var n named
			if err := json.Unmarshal(raw, &n); err != nil {
				return err
			}
			id = n.id("")
		}
		b.archived = append(b.archived, id)
	}
	for _, f := range whole.Failed {
		b.failed[f.SessionID] = f.Error
	}
	return nil
}

// errUnclear means that the reply does not confirm an item. Storing it again is safe.
var errUnclear = errors.New("the vault did not report whether it was stored")

// sort matches the reply's entries to the items. Vaults that assign their own ids return them in request order. An item
// that the reply does not confirm counts as not stored.
func (b *batchReply) sort(items []Item, results []Result) {
	said := map[string]bool{}
	for _, id := range b.archived {
		said[id] = true
	}
	var open []int
	for i, item := range items {
		reason, failed := b.failed[item.Manifest.SessionID]
		switch {
		case said[item.Manifest.ArchiveID]:
			results[i].ID = item.Manifest.ArchiveID
		case failed:
			results[i].Err = fmt.Errorf("vault: store %s: %.200q", item.Manifest.ArchiveID, reason)
		default:
			open = append(open, i)
		}
	}
	ids := b.archived
	for _, i := range open {
		if len(open) == len(b.archived) {
			results[i].ID, ids = ids[0], ids[1:]
			continue
		}
		results[i].Err = fmt.Errorf("vault: store %s: %w", items[i].Manifest.ArchiveID, errUnclear)
	}
}
