package mcp

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// The knowledge graph is one memory for each entity and each relation. Their JSON has no fixed member names, which
// every search for "name" or "type" would match.
const (
	// entities have their name as key, and the value {"TYPE": ["OBSERVATION", …]}.
	entities = recorded.Entities
	// relations have a digest as key, and the value ["FROM", "TYPE", "TO"].
	relations = recorded.Relations
	// additions are the observations that callers added to the entities of others; see graph_additions.go.
	additions = recorded.Additions
)

// Limits of MemoryService.
const (
	maxBatch      = 1000
	maxNameBytes  = 1024
	maxValueBytes = 1_000_000
)

const (
	maxRetryDelay = 250 * time.Millisecond
	// maxBatchBytes leaves space for what the server adds to a batch, within its 4 MiB.
	maxBatchBytes = 3 << 20
)

var errBatchTooLarge = errors.New("the call changes more than 3 MiB or 1000 memories: split it")

type entity struct {
	Name         string   `json:"name" jsonschema:"unique name of the entity"`
	EntityType   string   `json:"entityType" jsonschema:"its kind, such as person or project"`
	Observations []string `json:"observations" jsonschema:"facts about it, one in each string"`
}

type relation struct {
	From         string `json:"from" jsonschema:"name of the source entity"`
	To           string `json:"to" jsonschema:"name of the target entity"`
	RelationType string `json:"relationType" jsonschema:"a verb in the active voice, such as works_at"`
}

func (e entity) value() string {
	return encode(map[string][]string{e.EntityType: append([]string{}, e.Observations...)}, "")
}

func (r relation) value() string { return encode([]string{r.From, r.RelationType, r.To}, "") }

func (r relation) key() string {
	sum := sha256.Sum256([]byte(r.value()))
	return hex.EncodeToString(sum[:16])
}

func validName(name string) bool { return name != "" && len(name) <= maxNameBytes }

func (e entity) validate() error {
	if !validName(e.Name) {
		return fmt.Errorf("an entity name must have 1 to %d bytes, got %d", maxNameBytes, len(e.Name))
	}
	if size := len(e.value()); size > maxValueBytes {
		return fmt.Errorf("entity %q would have %d bytes, at most %d: split it", e.Name, size, maxValueBytes)
	}
	return nil
}

// entityOf returns false for nil, and for a value that another client has put in another form.
func entityOf(m *pb.Memory) (e entity, ok bool) {
	var value map[string][]string
	if json.Unmarshal([]byte(m.GetJson()), &value) != nil {
		return e, false
	}
	for entityType, observations := range value {
		e = entity{m.Key, entityType, observations}
	}
	return e, len(value) == 1
}

func relationOf(m *pb.Memory) (r relation, ok bool) {
	var value []string
	if json.Unmarshal([]byte(m.GetJson()), &value) != nil || len(value) != 3 {
		return r, false
	}
	return relation{From: value[0], RelationType: value[1], To: value[2]}, true
}

func (c *Client) namespaceOf(path ...string) []string {
	return slices.Concat(c.Namespace, []string{"mcp"}, path)
}

func (c *Client) ref(kind, key string) *pb.MemoryRef {
	return &pb.MemoryRef{Namespace: c.namespaceOf(kind), Key: key}
}

// scan visits the entities or the relations in the order of their creation, until visit returns false.
func (c *Client) scan(ctx context.Context, kind string, visit func(*pb.Memory) bool) error {
	namespace := c.namespaceOf(kind)
	return c.list(ctx, namespace, func(m *pb.Memory) bool { return len(m.Namespace) > len(namespace) || visit(m) })
}

// list visits the memories in and below a namespace that the agent may get, in the order of their creation, until visit
// returns false.
func (c *Client) list(ctx context.Context, namespace []string, visit func(*pb.Memory) bool) error {
	req := &pb.ListMemoriesRequest{Namespace: namespace, Limit: maxBatch}
	for page, err := range paging.Pages(ctx, c.memories().List, req) {
		if err != nil {
			return err
		}
		restricted, err := c.graphRestrictions(ctx, idsOf(page.Memories))
		if err != nil {
			return err
		}
		for _, m := range page.Memories {
			if restricted[m.Id] == nil && !visit(m) {
				return nil
			}
		}
	}
	return nil
}

// A transaction is one attempt to change entities or relations.
type transaction struct {
	// stored has the memories that were read, by key.
	stored map[string]*pb.Memory
	// restricted has those of them that the agent may not get, by id.
	restricted restrictions
	// values has the new JSON of the keys in written, which is in the order of their first write.
	values  map[string]string
	written []string
	// imported is set if the values come from a file.
	imported bool

	// metadata is the caller's. readAdditions reads the additions to an entity, and additions has those that were read.
	metadata      map[string]string
	readAdditions func(name string) ([]*added, error)
	additions     map[string][]*added
}

func (t *transaction) exists(key string) bool { return t.stored[key] != nil || t.values[key] != "" }

// isHidden reports whether a key belongs to a memory that the agent may not get, usually another user's.
func (t *transaction) isHidden(key string) bool { return t.restricted[t.stored[key].GetId()] != nil }

// set gives a key a new value, unless it is hidden.
func (t *transaction) set(key, value string) {
	if t.isHidden(key) {
		return
	}
	if t.values[key] == "" {
		t.written = append(t.written, key)
	}
	t.values[key] = value
}

// entity returns an entity without its additions. A hidden one has only its name.
func (t *transaction) entity(name string) (entity, bool) {
	if t.isHidden(name) {
		return entity{Name: name}, true
	}
	if value := t.values[name]; value != "" {
		return entityOf(&pb.Memory{Key: name, Json: value})
	}
	return entityOf(t.stored[name])
}

// addRelation creates a relation, and reports whether it is new.
func (t *transaction) addRelation(r relation) (bool, error) {
	key := r.key()
	if t.isHidden(key) {
		return false, fmt.Errorf("the relation %.200s exists outside this connection's scope: give each user a namespace", r.value())
	}
	isNew := !t.exists(key)
	if isNew {
		t.set(key, r.value())
	}
	return isNew, nil
}

func (t *transaction) setEntity(e entity) error {
	t.set(e.Name, e.value())
	return e.validate()
}

// update reads some keys, lets change set new values, and commits them if none of the keys has changed meanwhile.
// Otherwise it starts again, so concurrent updates through any nodes are serializable.
func (c *Client) update(ctx context.Context, kind string, keys []string, change func(*transaction) error) error {
	if len(keys) > maxBatch {
		return fmt.Errorf("the call has %d items, at most %d: split it", len(keys), maxBatch)
	}
	keys = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(keys))), func(key string) bool { return !validName(key) })
	return retry(ctx, kind, func() (err error) {
		t := &transaction{stored: map[string]*pb.Memory{}, values: map[string]string{}, metadata: c.Metadata, additions: map[string][]*added{}}
		t.readAdditions = func(name string) ([]*added, error) { return c.additionsTo(ctx, name) }
		if err := c.read(ctx, kind, keys, t.stored); err != nil {
			return err
		}
		if t.restricted, err = c.graphRestrictions(ctx, idsOf(slices.Collect(maps.Values(t.stored)))); err != nil {
			return err
		}
		if err := change(t); err != nil {
			return err
		}
		return c.commit(ctx, kind, keys, t)
	})
}

// retry repeats an attempt for as long as its compare-and-set fails.
func retry(ctx context.Context, kind string, attempt func() error) error {
	for delay := 2 * time.Millisecond; ; delay = min(2*delay, maxRetryDelay) {
		if err := attempt(); reasonOf(err) != "MEMORY_CHANGED" {
			return err
		}
		select {
		case <-time.After(rand.N(delay)): // #nosec G404 -- jitter
		case <-ctx.Done():
			return fmt.Errorf("nothing was written, because other writers kept changing the same %s: %w", kind, ctx.Err())
		}
	}
}

func (c *Client) read(ctx context.Context, kind string, keys []string, into map[string]*pb.Memory) error {
	req := &pb.BatchGetMemoriesRequest{}
	for _, key := range keys {
		req.Refs = append(req.Refs, c.ref(kind, key))
	}
	reply, err := c.memories().BatchGet(ctx, req)
	if half := len(keys) / 2; half > 0 && reasonOf(err) == "REPLY_TOO_LARGE" {
		if err := c.read(ctx, kind, keys[:half], into); err != nil {
			return err
		}
		return c.read(ctx, kind, keys[half:], into)
	}
	for _, m := range reply.GetMemories() {
		into[m.Key] = m
	}
	return err
}

func (c *Client) commit(ctx context.Context, kind string, keys []string, t *transaction) error {
	batch := &pb.BatchMemoriesRequest{Imported: t.imported}
	for _, key := range t.written {
		batch.Puts = append(batch.Puts, c.put(c.ref(kind, key), t.stored[key], t.values[key]))
	}
	c.writeAdditions(batch, keys, t)
	if len(batch.Puts)+len(batch.Deletes) == 0 {
		return nil
	}
	for _, key := range keys {
		if t.values[key] == "" {
			check := c.ref(kind, key)
			check.IfVersion = new(t.stored[key].GetVersion())
			batch.Checks = append(batch.Checks, check)
		}
	}
	if proto.Size(batch) > maxBatchBytes || len(batch.Puts)+len(batch.Deletes)+len(batch.Checks) > maxBatch {
		return errBatchTooLarge
	}
	_, err := c.memories().Batch(ctx, batch)
	return err
}

// put returns the request that gives a memory a new value. old is nil for a new memory, which gets the caller's metadata.
func (c *Client) put(ref *pb.MemoryRef, old *pb.Memory, value string) *pb.PutMemoryRequest {
	put := &pb.PutMemoryRequest{Namespace: ref.Namespace, Key: ref.Key, Json: value, IfVersion: new(old.GetVersion()), Metadata: c.Metadata}
	if old != nil { // a put replaces everything
		put.Metadata = old.Metadata
		put.SourceIds = old.SourceIds
		put.TtlSeconds = old.TtlSeconds
		if put.TtlSeconds == 0 {
			put.ExpiresAt = old.ExpiresAt
		}
	}
	return put
}

// deleteKeys deletes the entities or relations with some keys, except those outside the connection's scope.
func (c *Client) deleteKeys(ctx context.Context, kind string, keys []string) error {
	keys = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(keys))), func(key string) bool { return !validName(key) })
	for part := range slices.Chunk(keys, maxBatch) {
		found := map[string]*pb.Memory{}
		if err := c.read(ctx, kind, part, found); err != nil {
			return err
		}
		restricted, err := c.graphRestrictions(ctx, idsOf(slices.Collect(maps.Values(found))))
		if err != nil {
			return err
		}
		var refs []*pb.MemoryRef
		for _, key := range part {
			mayBeForeign := found[key] == nil && c.user() != "" // a read by key does not return a quarantined memory
			if !mayBeForeign && restricted[found[key].GetId()].GetReason() != outOfScope {
				refs = append(refs, c.ref(kind, key))
			}
		}
		if err := c.deleteAll(ctx, refs); err != nil {
			return err
		}
	}
	return nil
}

// deleteAll deletes in batches, in order.
func (c *Client) deleteAll(ctx context.Context, refs []*pb.MemoryRef) error {
	for part := range slices.Chunk(refs, maxBatch) {
		if _, err := c.memories().Batch(ctx, &pb.BatchMemoriesRequest{Deletes: part}); err != nil {
			return err
		}
	}
	return nil
}

// merged returns the entries of both maps. Those of b win.
func merged(a, b map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, a)
	maps.Copy(all, b)
	return all
}

func reasonOf(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.Reason
		}
	}
	return ""
}

func setOf(items []string) map[string]bool {
	set := make(map[string]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}

func keysOf[T any](items []T, key func(T) string) []string {
	keys := make([]string, len(items))
	for i, item := range items {
		keys[i] = key(item)
	}
	return keys
}
