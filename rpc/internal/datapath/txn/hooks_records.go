package txn

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// hooks passes the records of one request to the plugins, as the table of record kinds specifies. A nil *hooks means that
// there are no plugins.
type hooks struct {
	engine *Engine
	ctx    context.Context
	caller *plugin.Caller
	// deletable holds the ids whose deletion the plugins have accepted, so that a second plan does not ask again.
	deletable map[string]bool
}

func (e *Engine) newHooks(ctx context.Context) *hooks {
	return &hooks{engine: e, ctx: ctx, caller: callerOf(ctx), deletable: map[string]bool{}}
}

// HasPlugins reports whether any plugin sees the writes of the transaction.
func (t *Txn) HasPlugins() bool { return t.hooks != nil }

// Screen passes a planned node to the plugins, which may change it. A refusal concerns this node alone.
func (t *Txn) Screen(n *pb.Node, update bool) (refusal, err error) {
	if t.hooks == nil {
		return nil, nil
	}
	hook, _ := hooksOf(n, update)
	return splitRefusal(t.hooks.before(hook, n, &plugin.Record{Recorded: true}))
}

// ScreenText is Screen for a text of owner that is in none of its fields. part says what the text is.
func (t *Txn) ScreenText(owner *pb.Node, part string, text *string) (refusal, err error) {
	if t.hooks == nil {
		return nil, nil
	}
	return splitRefusal(t.hooks.beforeText(owner, "part", part, text, &plugin.Record{Recorded: true}))
}

// ScreenSession is Screen for new metadata of a session. It also checks the retention policy that the metadata names.
func (t *Txn) ScreenSession(s *pb.Session) (refusal, err error) {
	if h := t.hooks; h != nil {
		err = t.engine.runBeforeHook(t.ctx, sdk.BeforeCreateSession, h.caller, &plugin.Record{Message: s, Recorded: true})
		if err != nil {
			return splitRefusal(err)
		}
	}
	err = t.engine.CheckSession(t.ctx, s.Metadata)
	if errors.Is(err, graph.Invalid) || errors.Is(err, graph.Precondition) {
		return graph.Moved(err, "metadata", "session_metadata"), nil
	}
	return nil, err
}

// ScreenMemory passes a memory to the plugins, and returns the subject digests of the entries that they changed. path is
// the prefix of its fields in the request.
func (t *Txn) ScreenMemory(m *pb.Memory, path string) (digests [][]byte, err error) {
	if t.hooks == nil {
		return nil, nil
	}
	return t.hooks.beforeMemory(m, &plugin.Record{}, path)
}

// IsPluginRefusal reports whether an error is a plugin's refusal of a record.
func IsPluginRefusal(err error) bool {
	refusal, _ := splitRefusal(err)
	return refusal != nil
}

func splitRefusal(err error) (refusal, other error) {
	var refused *sdk.Refusal
	if errors.As(err, &refused) {
		return RenameField(err, "metadata", "session_metadata"), nil
	}
	return nil, err
}

// hooksOf returns the hooks for the creation or the update of a node.
func hooksOf(n *pb.Node, update bool) (before, after sdk.Hook) {
	switch {
	case n.GetSession() != nil:
		return sdk.BeforeCreateSession, sdk.AfterCreateSession
	case update:
		return sdk.BeforeUpdateNode, sdk.AfterUpdateNode
	case n.GetTemplate() != nil:
		return sdk.BeforeCreateTemplate, sdk.AfterCreateTemplate
	}
	return sdk.BeforeCreateNode, sdk.AfterCreateNode
}

// shownAs returns the message that plugins receive for a node of a type that they support.
func shownAs(n *pb.Node) proto.Message {
	if s := n.GetSession(); s != nil {
		return s
	}
	return n
}

// before runs a before-hook on a node whose kind is screened directly or by its texts. Plugins get the texts in a
// recording one by one. shown holds the flags of the record that they get, and is filled in.
func (h *hooks) before(hook sdk.Hook, n *pb.Node, shown *plugin.Record) error {
	for i, path := range stored.KindOf(n.Type).Text {
		if !strings.HasPrefix(path, "recording.") {
			continue
		}
		key, value := "part", path[strings.LastIndexByte(path, '.')+1:]
		if i == 0 && n.Recording.GetRole() != "" {
			key, value = "role", n.Recording.Role
		}
		if err := stored.EditValues(n, path, func(text *string) error { return h.beforeText(n, key, value, text, shown) }); err != nil {
			return err
		}
	}
	if graph.Hidden(n.Type) {
		return nil
	}
	recording := n.Recording
	n.Recording = nil // plugins that were built before this field must be able to return the node
	defer func() { n.Recording = recording }()
	shown.Message = shownAs(n)
	return h.engine.runBeforeHook(h.ctx, hook, h.caller, shown)
}

// beforeText shows a text as the content of a prompt, so that every existing redactor and validator covers it. An entry
// of the prompt's custom metadata says what the text is. Only changes to the content are kept.
func (h *hooks) beforeText(owner *pb.Node, key, value string, text *string, shown *plugin.Record) error {
	if *text == "" {
		return nil
	}
	n := asPrompt(owner, *text, key, value)
	shown.Message = n
	err := h.engine.runBeforeHook(h.ctx, sdk.BeforeCreateNode, h.caller, shown)
	*text = n.GetPrompt().GetContent()
	return err
}

func asPrompt(owner *pb.Node, text, key, value string) *pb.Node {
	session := cmp.Or(owner.SessionId, uuid.Nil.String()) // a changed prompt is valid only with one
	return &pb.Node{Id: owner.Id, Type: stored.PromptType, SessionId: session, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
		Id: owner.Id, SessionId: session, Content: text,
		Metadata: &pb.PromptMetadata{Model: stored.UnknownModel, Custom: map[string]string{key: value}},
	}}}
}

// AddressEntry is the metadata entry in which plugins see the namespace and the key of a memory, as a JSON array.
const AddressEntry = "memory_address"

// memoryAsPrompt returns the prompt that stands for a memory.
func memoryAsPrompt(m *pb.Memory) *pb.Node {
	var address strings.Builder
	encoder := json.NewEncoder(&address)
	key := m.Key
	encoder.SetEscapeHTML(false)
	if key == m.Id {
		key = ""
	}
	_ = encoder.Encode(append(slices.Clip(m.Namespace), key)) // strings always encode
	owner := &pb.Node{Id: m.Id}
	n := asPrompt(owner, graph.MemoryValue(m), AddressEntry, strings.TrimSpace(address.String()))
	maps.Copy(n.GetPrompt().Metadata.Custom, m.Metadata)
	return n
}

func (h *hooks) beforeMemory(m *pb.Memory, shown *plugin.Record, path string) (digests [][]byte, err error) {
	n := memoryAsPrompt(m)
	value := &m.Text
	field := "text"
	if m.Json != "" {
		value, field = &m.Json, "json"
	}
	address := n.GetPrompt().Metadata.Custom[AddressEntry]
	shown.Message = n
	if err := h.engine.runBeforeHook(h.ctx, sdk.BeforeCreateNode, h.caller, shown); err != nil {
		return nil, withFieldPath(RenameField(RenameField(err, "content", field), "metadata.custom", "metadata"), path)
	}
	custom := n.GetPrompt().GetMetadata().GetCustom()
	if now, kept := custom[AddressEntry]; kept && now != address { // masked keys would merge different memories
		refusal := graph.Invalidf(path+"key",
			"a plugin would change the namespace or the key, which cannot be masked: keep personal data and secrets out of them")
		refusal.Reason = graph.ReasonKeyMasked
		return nil, refusal
	}
	delete(custom, AddressEntry)
	digests = h.engine.digester(h.ctx).Dropped(m.Metadata, custom)
	*value = n.GetPrompt().GetContent()
	m.Metadata = custom
	if m.Json != "" && !json.Valid([]byte(m.Json)) {
		return nil, graph.Invalidf(path+"json", "is no longer valid JSON after a plugin changed it")
	}
	return digests, nil
}

func (h *hooks) beforeDeletes(p *Plan) error {
	if h == nil || !p.ShowDeletes {
		return nil
	}
	for _, s := range p.Steps {
		if id := s.GetDelete(); id != "" && !h.deletable[id] {
			if err := h.engine.runBeforeHook(h.ctx, sdk.BeforeDeleteNode, h.caller, &plugin.Record{ID: id}); err != nil {
				return err
			}
			h.deletable[id] = true
		}
	}
	return nil
}

// afterCommit shows the records of a committed command to the plugins, as they are stored. size is that of the command.
func (h *hooks) afterCommit(p *Plan, records *logpb.WriteRecords, result fsm.Result, size int) {
	if h == nil || p.ResultOnly {
		return
	}
	ctx, end := h.engine.afterHookContext(h.ctx, size)
	defer end()
	after := func(hook sdk.Hook, r *plugin.Record) { h.engine.Plugins.After(ctx, hook, h.caller, r) }
	for _, w := range records.Writes {
		if id := w.GetDelete(); id != "" && p.ShowDeletes {
			after(sdk.AfterDeleteNode, &plugin.Record{ID: id})
		}
	}
	for _, n := range result.Nodes {
		if stored.KindOf(n.GetType()).Screening == stored.AsMemory {
			after(sdk.AfterCreateNode, &plugin.Record{Message: memoryAsPrompt(stored.Memory(n))})
		}
	}
	snap := h.engine.Machine.Store().Snapshot()
	defer snap.Close()
	view := snap.View(TenantOf(h.ctx))
	created, replaced := listedNodes(records)
	for i, planned := range slices.Concat(created, replaced) {
		update := i >= len(created)
		n, _, err := stored.Get(view, "node", "Node", planned.Id)
		if err != nil || update && n.GetSession() != nil { // deleted since; or there is no such hook
			continue
		}
		_, hook := hooksOf(n, update)
		after(hook, &plugin.Record{Message: shownAs(n), Recorded: true})
	}
}
