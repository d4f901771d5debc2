package rpc

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// memoryHooks shows memories to plugins as prompts, so that every existing redactor and validator covers them.
type memoryHooks struct {
	server *Server
	ctx    context.Context
	caller *plugin.Caller
	// deletable holds the ids whose deletion the plugins have accepted, so that a second plan does not ask again.
	deletable map[string]bool
}

func (s *Server) newMemoryHooks(ctx context.Context, caller *plugin.Caller) *memoryHooks {
	return &memoryHooks{server: s, ctx: ctx, caller: caller, deletable: map[string]bool{}}
}

// memoryAsPrompt returns the prompt that stands for a memory. Its custom metadata is that of the memory, and one entry
// with the namespace and the key as a JSON array.
func memoryAsPrompt(m *pb.Memory) *pb.Node {
	var address strings.Builder
	encoder, key := json.NewEncoder(&address), m.Key
	if encoder.SetEscapeHTML(false); key == m.Id {
		key = ""
	}
	_ = encoder.Encode(append(slices.Clip(m.Namespace), key)) // strings always encode
	n := record.AsPrompt(&pb.Node{Id: m.Id, SessionId: uuid.Nil.String()}, graph.MemoryValue(m), memory.AddressEntry, strings.TrimSpace(address.String()))
	maps.Copy(n.GetPrompt().Metadata.Custom, m.Metadata)
	return n
}

// beforePut lets the plugins change or refuse a memory, and returns the subject digests of the entries that they changed.
// shown is filled in with the record that they saw.
func (h *memoryHooks) beforePut(m *pb.Memory, shown *plugin.Record, path string) (digests [][]byte, err error) {
	n, value, field := memoryAsPrompt(m), &m.Text, "text"
	if m.Json != "" {
		value, field = &m.Json, "json"
	}
	address := n.GetPrompt().Metadata.Custom[memory.AddressEntry]
	shown.Message = n
	if err := h.server.cfg.Plugins.Before(h.ctx, sdk.BeforeCreateNode, h.caller, shown); err != nil {
		return nil, withFieldPath(renameField(renameField(err, "content", field), "metadata.custom", "metadata"), path)
	}
	custom := n.GetPrompt().GetMetadata().GetCustom()
	if now, kept := custom[memory.AddressEntry]; kept && now != address { // masked keys would merge different memories
		return nil, graph.Invalidf(path+"key", "a plugin would change the namespace or the key, which cannot be masked: keep personal data and secrets out of them")
	}
	delete(custom, memory.AddressEntry)
	for digest := range eachSubjectDigest(string(digester{h.server.machine.Store().System().Key, tenantOf(h.ctx)}.subjectDigests(m.Metadata, custom))) {
		digests = append(digests, []byte(digest))
	}
	*value, m.Metadata = n.GetPrompt().GetContent(), custom
	if m.Json != "" && !json.Valid([]byte(m.Json)) {
		return nil, graph.Invalidf(path+"json", "is no longer valid JSON after a plugin changed it")
	}
	return digests, nil
}

// beforeImport is beforePut for a node of an import.
func (h *memoryHooks) beforeImport(n *pb.Node, one *hookRecord) error {
	one.record.Imported, one.record.Recorded = false, false // so that a change is checked as in a put
	digests, err := h.beforePut(memory.Of(n), &one.record, one.path+"memory.")
	one.record.Imported, n.Recording.SubjectDigests = true, append(n.Recording.SubjectDigests, digests...)
	return err
}

func (h *memoryHooks) beforeDeletes(records *logpb.WriteRecords) error {
	for _, w := range records.Writes {
		if id := w.GetDelete(); id != "" && !h.deletable[id] {
			if err := h.server.cfg.Plugins.Before(h.ctx, sdk.BeforeDeleteNode, h.caller, &plugin.Record{ID: id}); err != nil {
				return err
			}
			h.deletable[id] = true
		}
	}
	return nil
}

func (h *memoryHooks) afterCommit(records *logpb.WriteRecords, put []*pb.Node, size int) {
	ctx, end := h.server.afterHookContext(h.ctx, size)
	defer end()
	for _, w := range records.Writes {
		if id := w.GetDelete(); id != "" {
			h.server.cfg.Plugins.After(ctx, sdk.AfterDeleteNode, h.caller, &plugin.Record{ID: id})
		}
	}
	for _, n := range put {
		h.server.cfg.Plugins.After(ctx, sdk.AfterCreateNode, h.caller, &plugin.Record{Message: memoryAsPrompt(memory.Of(n))})
	}
}
