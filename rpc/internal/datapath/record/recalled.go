package record

// This file links a message that is stored for the first time to the memories that it holds. The links are a field of
// the message's node, so every call that has the message in its context inherits them.

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A newMessage is an input message as it was sent, and the node that is planned for it.
type newMessage struct {
	message.Message
	nodeID string
}

// A linker finds the memories in the new messages of a call.
type linker struct {
	draft   *txn.Draft
	session *txn.Session
	c       *request.Prepared
	// read has the items that the call's conversation has read, by the digest of a fingerprint, newest first.
	read         map[string][][]readItem
	fingerprints []fingerprint
}

// linkRecalled gives the new messages of a call their links.
func linkRecalled(d *txn.Draft, session *txn.Session, c *request.Prepared, messages []newMessage) {
	if len(messages) == 0 {
		return
	}
	l := &linker{draft: d, session: session, c: c}
	l.loadReads()
	for _, m := range messages {
		if links := l.linksOf(m); len(links) > 0 {
			if n := d.Edit(d.Node(m.nodeID)); n != nil {
				n.Recording.Recalled = links
				d.Put(n, "")
			}
		}
	}
}

// loadReads loads what the conversation has read. A memory that was put after the call may quote its input, but was not
// recalled for it.
func (l *linker) loadReads() {
	keys := l.c.SessionKeys
	if len(keys) == 0 {
		keys = l.draft.Node(l.session.ID).GetRecording().GetSessionKeys()
	}
	if len(keys) == 0 {
		return
	}
	end := stored.FirstTime(l.c.End, l.draft.Snap.Now).UnixNano()
	l.read = map[string][][]readItem{}
	for _, r := range receipts(l.draft, readsName(keys[0])) {
		for _, item := range r.Items {
			for _, f := range item.Fingerprints {
				if item.Version <= end {
					l.read[string(f.Digest)] = append(l.read[string(f.Digest)], []readItem{item})
					l.fingerprints = append(l.fingerprints, f)
				}
			}
		}
	}
}

// linksOf returns the links of a message. Passages are located in the stored text. If plugins changed that, the text as
// it was sent may show further memories, whose passages are then unknown.
func (l *linker) linksOf(m newMessage) (links []*pb.RecalledPassage) {
	n := l.draft.Node(m.nodeID)
	text := graph.TextField(n, recorded.StoredTextField(n))
	if text == nil {
		return nil
	}
	links = l.find(*text)
	if m.Role == message.Tool {
		links = append(links, l.findListed(*text)...)
	}
	if len(n.Recording.GetChanged()) > 0 {
		for _, link := range l.find(m.Words()) {
			link.Start = 0
			link.End = 0
			link.TextBytes = 0
			links = append(links, link)
		}
	}
	seen := map[string]bool{}
	links = slices.DeleteFunc(links, func(link *pb.RecalledPassage) bool {
		repeated := seen[link.NodeId]
		seen[link.NodeId] = true
		return repeated || l.draft.Node(link.NodeId) == nil
	})
	links = links[:min(len(links), recorded.MaxMemoryIDs)]
	if l.draft.HasLevel(txn.Level9) {
		for _, link := range links {
			l.describeMemory(link, *text)
		}
	}
	return links
}

// describeMemory adds to a link what a reader cannot learn once its memory is replaced or has expired.
func (l *linker) describeMemory(link *pb.RecalledPassage, text string) {
	memory := stored.Memory(l.draft.Node(link.NodeId))
	if memory.GetExpiresAt() != nil {
		link.ExpiresAt = memory.ExpiresAt.AsTime().UnixNano()
	}
	value := graph.MemoryValue(memory)
	if !link.InBlock && value != "" && len(value) <= 8*maxPassageBytes {
		link.Whole = fold(text[link.Start:link.End]).text == fold(value).text
	}
}

// find returns the items of the recall blocks in a text, and then the other items that the conversation has read.
func (l *linker) find(text string) (links []*pb.RecalledPassage) {
	if len(l.fingerprints) == 0 && !mayHaveBlock(text) {
		return nil
	}
	f := fold(text)
	add := func(item readItem, at recorded.ByteRange, inBlock bool) {
		link := newPassage(item, f.original(at), text)
		link.InBlock = inBlock
		links = append(links, link)
	}
	blocks := f.blocks()
	for _, block := range blocks {
		var reads [][]readItem
		for _, r := range receipts(l.draft, blockName(l.draft.Digests(), f.text[block.Start:block.End])) {
			reads = append(reads, r.Items)
		}
		if len(reads) == 0 {
			l.draft.OK(l.draft.Txn.RequireDeferred())
		}
		for _, item := range l.choose(reads) {
			add(item, recorded.ByteRange{Start: block.Start + item.Text.Start, End: block.Start + item.Text.End}, true)
		}
	}
	seen := map[string]bool{}
	for digest, at := range findPassages(l.draft.Digests(), f, l.fingerprints) {
		if seen[digest] || slices.ContainsFunc(blocks, func(b recorded.ByteRange) bool { return b.Start <= at.Start && at.Start < b.End }) {
			continue
		}
		seen[digest] = true
		for _, item := range l.choose(l.read[digest]) {
			add(item, at, false)
		}
	}
	return links
}

// listedID matches the id of a memory in the folded JSON of a list, such as the MCP tool list_memories returns.
var listedID = regexp.MustCompile(`[{,]id:([0-9a-f-]{36}),`)

// listedPrefixBytes is how much of its value must follow the id of a memory. A list may shorten a long one.
const listedPrefixBytes = 64

// findListed returns the memories that a tool result lists with their id and their present value. An id needs no receipt.
func (l *linker) findListed(text string) (links []*pb.RecalledPassage) {
	if !strings.Contains(text, `"memories`) {
		return nil
	}
	f := fold(text)
	matches := listedID.FindAllStringSubmatchIndex(f.text, recorded.MaxMemoryIDs)
	for i, match := range matches {
		memory := stored.Memory(l.draft.Node(f.text[match[2]:match[3]]))
		value := graph.MemoryValue(memory)
		end := len(f.text)
		value = fold(value[:min(len(value), maxPassageBytes)]).text
		if i+1 < len(matches) {
			end = matches[i+1][0]
		}
		offset := strings.Index(f.text[match[1]:end], value[:min(len(value), listedPrefixBytes)])
		if value == "" || offset < 0 {
			continue
		}
		at := recorded.ByteRange{Start: match[1] + offset, End: match[1] + offset}
		for at.End < end && at.End-at.Start < len(value) && f.text[at.End] == value[at.End-at.Start] {
			at.End++
		}
		links = append(links, newPassage(readItem{ID: memory.Id, Version: memory.UpdatedAt.AsTime().UnixNano()}, f.original(at), text))
	}
	return links
}

func newPassage(item readItem, at recorded.ByteRange, text string) *pb.RecalledPassage {
	return &pb.RecalledPassage{
		NodeId: item.ID, Version: item.Version, Start: uint32(at.Start), End: uint32(at.End), TextBytes: uint32(len(text)),
	}
}

// choose takes reads that returned the same words, newest first, and returns the items that the call's input quotes. If the
// reads returned different items, those of the call's user count, such as a message and its resent copy. It returns nil if
// they may be another user's.
func (l *linker) choose(reads [][]readItem) []readItem {
	var distinct, own [][]readItem
	for _, read := range reads {
		if !slices.ContainsFunc(distinct, func(other []readItem) bool {
			return slices.EqualFunc(read, other, func(a, b readItem) bool { return a.ID == b.ID })
		}) {
			distinct = append(distinct, read)
		}
	}
	areOfOneUser := len(reads) < maxReceipts && (len(distinct) == 1 || l.haveSameUsers(distinct))
	for _, read := range distinct {
		if mine, foreign := l.owner(read); !foreign && (mine || areOfOneUser) {
			own = append(own, read)
		}
	}
	return slices.Concat(own...)
}

// haveSameUsers reports whether the items of each read name users, and the same ones. The call's own user may come later,
// with the root of its trace.
func (l *linker) haveSameUsers(reads [][]readItem) bool {
	var first subject.Users
	for i, read := range reads {
		users := subject.Users{}
		for _, item := range read {
			metadata, digests, err := subject.Entries(l.draft.View, l.holderOfUser(item))
			l.draft.OK(err)
			maps.Copy(users, l.draft.Snap.Digester().Users(metadata, digests))
		}
		if i == 0 {
			first = users
		}
		if len(users) == 0 || !maps.Equal(users, first) {
			return false
		}
	}
	return true
}

// holderOfUser returns the memory of an item, or the session of a turn. It is nil if that is deleted.
func (l *linker) holderOfUser(item readItem) *pb.Node {
	n := l.draft.Node(item.ID)
	if n.GetSessionId() != "" {
		return l.draft.Node(n.SessionId)
	}
	return n
}

// owner reports whether any item belongs to the call's user (mine), and whether any names another user under the same
// metadata key (foreign).
func (l *linker) owner(items []readItem) (mine, foreign bool) {
	lookup := l.draft.Snap.NewLookup()
	session := l.draft.Node(l.session.ID).GetSession().GetMetadata()
	for _, key := range subject.UserKeys() {
		user := cmp.Or(l.c.SessionMetadata[key], session[key])
		if user == "" || mask.In(user) {
			continue
		}
		for _, item := range items {
			n := l.holderOfUser(item)
			metadata, err := lookup.Resolve(l.draft.View, n)
			l.draft.OK(err)
			names := func(key string) bool { return lookup.Has(metadata, map[string]string{key: user}) }
			mine = mine || slices.ContainsFunc(subject.UserKeys(), names) || slices.Contains(stored.Memory(n).GetNamespace(), user)
			foreign = foreign || metadata[key] != "" && !names(key)
		}
	}
	return mine, foreign
}
