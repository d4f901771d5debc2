package request

import (
	"hash/maphash"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// DefaultCacheBytes is the size of a node's [Cache], which then knows about 100,000 messages.
const DefaultCacheBytes = 32 << 20

// A Cache recognizes the bytes of messages and tool definitions that this node has parsed before. It holds keyed digests
// and no text, and says nothing about what is stored, so deletion and erasure need not reach it. A nil Cache recognizes
// nothing.
type Cache struct {
	mu sync.Mutex
	// young holds the pieces that were used since it was last full. old holds the others, and is dropped when young
	// fills up again.
	young, old        map[Hash]*piece
	youngBytes, limit int
}

// NewCache returns a cache whose memory is limited to approximately the given number of bytes.
func NewCache(bytes int) *Cache { return &Cache{young: map[Hash]*piece{}, limit: bytes / 2} }

// A piece is what is known of consecutive turns of a conversation, or of tool definitions. It is never changed.
type piece struct {
	// turns counts the elements of the request's list. One may hold several messages, and several may be one message.
	turns    int
	messages []knownMessage
	// gaps covers only the messages of this piece.
	gaps message.Gaps
	// content and sent cover the earlier turns too. content does not depend on how the JSON was written.
	content []byte
	sent    sentPart
	// order is the order of the members in tool definitions.
	order message.Order
}

// A knownMessage is what matching needs of a message.
type knownMessage struct {
	digest [graph.LookupKeyBytes]byte
	// role is a standard role. A role that the application defines is kept as user.
	role             message.Role
	reasoning, named bool
}

// bytes estimates the memory of a piece, with its digests and its place in a map.
func (p *piece) bytes() int {
	const fixed, perMessage, perBreakpoint = 344, 40, 8
	return fixed + cap(p.order) + cap(p.messages)*perMessage + cap(p.sent.breakpoints)*perBreakpoint + p.gaps.Bytes()
}

// get returns the piece with a key, or nil.
func (c *Cache) get(key Hash) *piece {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.young[key]
	if p == nil && c.old[key] != nil {
		p = c.old[key]
		c.add(key, p)
	}
	return p
}

func (c *Cache) put(key Hash, p *piece) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(key, p)
}

func (c *Cache) add(key Hash, p *piece) {
	if p.bytes() > c.limit {
		return
	}
	if c.youngBytes+p.bytes() > c.limit {
		c.old = c.young
		c.young = map[Hash]*piece{}
		c.youngBytes = 0
	}
	c.young[key] = p
	c.youngBytes += p.bytes()
}

// A Hash identifies bytes within this process. Its secret seeds keep a caller from constructing a collision.
type Hash [2]uint64

var hashSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// HashOf returns the hash of some bytes.
func HashOf(data []byte) Hash {
	return Hash{maphash.Bytes(hashSeeds[0], data), maphash.Bytes(hashSeeds[1], data)}
}

// HashOfText is HashOf for a string.
func HashOfText(text string) Hash {
	return Hash{maphash.String(hashSeeds[0], text), maphash.String(hashSeeds[1], text)}
}

// Then returns the hash of h followed by next.
func (h Hash) Then(next Hash) Hash {
	both := [2]Hash{h, next}
	return Hash{maphash.Comparable(hashSeeds[0], both), maphash.Comparable(hashSeeds[1], both)}
}

// ThenAttribute returns the hash of h followed by a key and its value.
func (h Hash) ThenAttribute(key, value string) Hash {
	all := struct {
		h          Hash
		key, value string
	}{h, key, value}
	return Hash{maphash.Comparable(hashSeeds[0], all), maphash.Comparable(hashSeeds[1], all)}
}

// Bytes returns the estimated memory of what the cache holds.
func (c *Cache) Bytes() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pieces := range []map[Hash]*piece{c.young, c.old} {
		for _, p := range pieces {
			n += p.bytes()
		}
	}
	return n
}
