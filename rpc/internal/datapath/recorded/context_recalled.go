package recorded

// This file restores the user messages to which an SDK appended a block of recalled text. The application resends such a
// message without the block. So the SDK records the block as a named system message after it, which is outside the tree of
// the conversation, and the message is stored once.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Joined is [Context.Item] with the block that was appended to the message. next is the index after both.
func (c *Context) Joined(i int) (it Item, next int, err error) {
	it, err = c.Item(i)
	mayHaveBlock := i+1 < c.Len() && c.entries[i+1].GetRole() == string(message.System)
	isUserMessage := it.Role == message.User && it.NodeID != ""
	if err != nil || !mayHaveBlock || !isUserMessage {
		return it, i + 1, err
	}
	block, err := c.Item(i + 1)
	if !block.appended {
		return it, i + 1, err
	}
	it.Message = withBlock(it.Message, block.Text())
	it.Changed = it.Changed || block.Changed
	return it, i + 2, err
}

// withBlock appends a text to a message. A message that is one text stays one.
func withBlock(m message.Message, block string) message.Message {
	if len(m.Parts) == 1 && m.Parts[0].Kind == message.Text {
		m.Parts = []message.Part{{Kind: message.Text, Text: m.Text() + "\n" + block}}
	} else {
		m.Parts = slices.Concat(m.Parts, message.NewText(m.Role, block).Parts)
	}
	return m
}

// pageEnd extends a page that ends at an index by the next message, if that may be a block. A block is a run of its own.
func (c *Context) pageEnd(end int) int {
	start := 0
	for _, run := range stored.Call(c.Response).GetContext() {
		if start == end && run.Count == 1 {
			return end + 1
		}
		start += int(run.Count)
	}
	return end
}
