package console

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// maxVersions bounds the history of a memory in each direction, and maxAnswers the nodes that it has reached.
	maxVersions = 50
	maxAnswers  = 50
	// maxEditedBytes bounds a value that the page offers to correct.
	maxEditedBytes = 16 << 10
)

func supersedes(m *pb.Memory) string   { return m.GetSupersedes() }
func supersededBy(m *pb.Memory) string { return m.GetSupersededBy() }

// versions follows a memory's corrections in one direction, until one is deleted. more is true if it stopped at the limit.
func (c *console) versions(v *visit, m *pb.Memory, next func(*pb.Memory) string) (found []*pb.Memory, more bool, err error) {
	for seen := map[string]bool{m.GetId(): true}; next(m) != "" && !seen[next(m)]; seen[m.GetId()] = true {
		if len(found) == maxVersions {
			return found, true, nil
		}
		m, err = c.memories.Get(v.ctx, &pb.MemoryRef{Id: next(m)})
		if hasStatus(err, http.StatusNotFound) {
			break
		} else if err != nil {
			return nil, false, err
		}
		found = append(found, m)
	}
	return found, false, nil
}

// An answer is a response that recalled a memory.
type answer struct {
	*pb.ProvenanceNode
	// Outdated is true if a put has replaced the value that it saw.
	Outdated bool
}

// answersOf returns the responses that recalled a memory, newest first.
func (c *console) answersOf(v *visit, id string) (answers []answer, more bool, err error) {
	reply, err := c.provenance.Provenance(v.ctx, &pb.ProvenanceRequest{NodeId: id, Direction: "downstream", Depth: 1, Limit: maxAnswers + 1})
	for _, n := range reply.GetNodes() {
		i := slices.IndexFunc(reply.Edges, func(e *pb.ProvenanceEdge) bool {
			return e.GetRelation() == "recalled" && e.GetFromNodeId() == n.GetId() && e.GetToNodeId() == id
		})
		if i >= 0 {
			c.describeAnswer(v, n)
			answers = append(answers, answer{n, reply.Edges[i].GetProperties()["updated_since"] == "true"})
		}
	}
	return answers, len(reply.GetNodes()) > maxAnswers, err
}

func (c *console) memoryPage(v *visit) error {
	v.Section = "memories"
	m, err := c.memories.Get(v.ctx, &pb.MemoryRef{Id: v.r.PathValue("id")})
	if err != nil {
		return err
	}
	v.readLocally()
	earlier, moreEarlier, errEarlier := c.versions(v, m, supersedes)
	later, moreLater, errLater := c.versions(v, m, supersededBy)
	answers, moreAnswers, errAnswers := c.answersOf(v, m.GetId())
	marks, errMarks := quarantineMarks(c, v, m)
	if err := cmp.Or(errEarlier, errLater, errAnswers, errMarks); err != nil {
		return err
	}
	slices.Reverse(later)
	value := m.GetText() + m.GetJson()
	text, clipped := clip(value, maxEditedBytes)
	return v.show("memory", "Memory", struct {
		memoryRow
		Marks                    map[string]*quarantineMark
		Value                    string
		History, Earlier         []*pb.Memory
		Answers                  []answer
		MoreHistory, MoreAnswers bool
	}{
		memoryRow{m, newFormatter().plain(text), clipped}, marks, value,
		slices.Concat(later, []*pb.Memory{m}, earlier), earlier, answers, moreEarlier || moreLater, moreAnswers,
	})
}

// namespacePath returns a namespace as the form and the command line take it.
func namespacePath(elements []string) string {
	var escaped []string
	for _, e := range elements {
		escaped = append(escaped, strings.NewReplacer("%", "%25", "/", "%2F").Replace(e))
	}
	return strings.Join(escaped, "/")
}

func (c *console) addMemory(v *visit) (string, error) {
	if v.trimmed("text") == "" {
		return "", badRequest("A memory needs a text.")
	}
	put := &pb.PutMemoryRequest{Text: v.field("text"), Key: v.field("key"), User: v.trimmed("user"), Metadata: map[string]string{}}
	for escaped := range strings.FieldsFuncSeq(v.field("path"), func(r rune) bool { return r == '/' }) {
		element, err := url.PathUnescape(escaped)
		if err != nil || strings.ToValidUTF8(element, "") != element {
			return "", badRequest("In a namespace, write %%25 for a percent sign and %%2F for a slash inside an element.")
		}
		put.Namespace = append(put.Namespace, element)
	}
	for line := range strings.Lines(v.field("metadata")) {
		key, value, ok := strings.Cut(line, "=")
		key = strings.TrimSpace(key)
		if _, repeated := put.Metadata[key]; repeated || !ok && key != "" {
			return "", badRequest("Each line of the metadata must be key=value, with a key of its own, not %.40q.", strings.TrimSpace(line))
		}
		if ok {
			put.Metadata[key] = strings.TrimSpace(value)
		}
	}
	if put.Key != "" {
		put.IfVersion = new(int64) // adding never overwrites
	}
	if v.field("pinned") != "" {
		put.Pinned = new(true)
	}
	m, err := c.memories.Put(v.ctx, put)
	if put.Key != "" && hasStatus(err, http.StatusConflict) {
		err = &pageError{http.StatusConflict, "The namespace has a memory with this key. Correct that one, or give each user a namespace."}
	}
	return link("memories", m.GetId()), err
}

// shownMemory returns the memory of a form, and a reference that fails unless it still has the version that the page showed.
func (c *console) shownMemory(v *visit) (*pb.Memory, *pb.MemoryRef, error) {
	version, err := strconv.ParseInt(v.field("version"), 10, 64)
	if err != nil {
		return nil, nil, badRequest("The form lacks the version of the memory.")
	}
	m, err := c.memories.Get(v.ctx, &pb.MemoryRef{Id: v.r.PathValue("id")})
	if err == nil && m.GetVersion() != version {
		err = &pageError{http.StatusConflict, "The memory has changed since you opened it. Check its present value and try again."}
	}
	return m, &pb.MemoryRef{Id: m.GetId(), IfVersion: &version}, err
}

// correctMemory supersedes a memory. The old one is the source of the new, so that an erasure of its sessions covers both.
// The server decides which metadata the new one inherits.
func (c *console) correctMemory(v *visit) (string, error) {
	old, ref, err := c.shownMemory(v)
	if err != nil {
		return "", err
	}
	if v.trimmed("text") == "" {
		return "", badRequest("A correction needs a new value. To remove the memory, use Delete.")
	}
	if old.Json != "" && !json.Valid([]byte(v.field("text"))) {
		return "", badRequest("This memory holds JSON, so its new value must be valid JSON.")
	}
	put := &pb.PutMemoryRequest{
		Namespace: old.Namespace, Text: v.field("text"), Supersedes: old.Id, SourceIds: []string{old.Id}, TtlSeconds: old.TtlSeconds,
	}
	if old.Key != old.Id {
		put.Key = old.Key
	}
	if old.Json != "" {
		put.Text, put.Json = "", put.Text
	}
	if old.TtlSeconds == 0 {
		put.ExpiresAt = old.ExpiresAt
	}
	reply, err := c.memories.Batch(v.ctx, &pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{put}, Checks: []*pb.MemoryRef{ref}})
	if err != nil {
		return "", err
	}
	return link("memories", cmp.Or(reply.Memories...).GetId()), nil
}

func (c *console) pinMemory(v *visit) (string, error) {
	m, ref, err := c.shownMemory(v)
	if err != nil {
		return "", err
	}
	batch := &pb.BatchMemoriesRequest{Pins: []*pb.MemoryRef{ref}}
	if v.field("pinned") == "" {
		batch.Pins, batch.Unpins = nil, batch.Pins
	}
	_, err = c.memories.Batch(v.ctx, batch)
	return link("memories", m.Id), err
}

// deleteMemory deletes a memory with the earlier versions that its page lists.
func (c *console) deleteMemory(v *visit) (string, error) {
	m, ref, err := c.shownMemory(v)
	if err != nil {
		return "", err
	}
	earlier, _, err := c.versions(v, m, supersedes)
	if err != nil {
		return "", err
	}
	batch := &pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{ref}}
	for _, old := range earlier {
		batch.Deletes = append(batch.Deletes, &pb.MemoryRef{Id: old.Id})
	}
	_, err = c.memories.Batch(v.ctx, batch)
	return namespaceLink(m.Namespace), err
}
