package guest

import (
	"context"
	"encoding/json"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// module answers the calls of a host, one at a time.
type module struct {
	plugin sdk.Plugin
	// The host writes to request and reads from reply. Both buffers are reused across calls.
	request, reply []byte
	// call is passed to Hook and is valid until it returns. Its slices are reused too: modules that allocate on every
	// call evict each other from the CPU caches.
	call sdk.Call
}

func (m *module) alloc(size uint32) []byte {
	if uint64(size) > uint64(cap(m.request)) {
		m.request = make([]byte, size)
	}
	return m.request[:size]
}

func (m *module) answer(c *sdk.Call, err error) []byte {
	m.reply = sdk.AppendReply(m.reply[:0], c, err)
	return m.reply
}

func (m *module) metadata() []byte {
	text, err := json.Marshal(m.plugin.Metadata())
	if err != nil {
		return nil
	}
	return text
}

func (m *module) init(config []byte) []byte {
	return m.answer(&sdk.Call{}, m.plugin.Init(context.Background(), append(json.RawMessage(nil), config...)))
}

func (m *module) hook(call []byte) []byte {
	if err := m.call.Decode(call); err != nil {
		return m.answer(&sdk.Call{}, err)
	}
	return m.answer(&m.call, m.plugin.Hook(context.Background(), &m.call))
}

func (m *module) shutdown() []byte {
	return m.answer(&sdk.Call{}, m.plugin.Shutdown(context.Background()))
}
