package config

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"os"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

const (
	// minMemory is the smallest --memory with which a node handles requests of the maximum size.
	minMemory = 192 << 20
	// unmanagedBytes is resident memory that the Go runtime does not count: about 75 MiB of the program's code, and the
	// mapped part of the Raft log.
	unmanagedBytes = 88 << 20
	// minMargin is the least memory that is left unassigned. The Go limit is soft, and an import of large messages maps
	// up to 15 MiB more than unmanagedBytes.
	minMargin = 24 << 20
	// minGoLimit is what an import of large messages needs. A lower limit costs CPU time and saves no memory.
	minGoLimit = 92 << 20
	// fixedBytes is what a busy node needs besides the caches and budgets that are sized here. It includes unmanagedBytes.
	fixedBytes = 128 << 20
	// localModelBytes is what the local embedding model needs: its weights, and the activations of a few texts.
	localModelBytes = 128 << 20
	// defaultGoLimit is the least Go memory limit without --memory: the cache and memtables, plus requests and replies.
	defaultGoLimit = 560 << 20
	// maxAutoGoLimit is the highest: enough for full caches and the default --max-connections.
	maxAutoGoLimit = 1280 << 20
	// goLimitPerLiveByte leaves the collector as much headroom as there is live memory.
	goLimitPerLiveByte = 2
	// maxLogCache holds the entries that are being replicated. A follower that lags further is served from the log file.
	maxLogCache = 16 << 20
	// bytesPerAppendEntry is the memory for each log entry that Raft may read or apply at once. An entry of an import
	// has 2 to 4 MiB, and is copied several times.
	bytesPerAppendEntry = 48 << 20
	// A cache below smallCache gets smaller memtables. Pebble takes two or three of them out of the cache, and what is left
	// must hold the tables' filters and indexes, or every read loads those again.
	smallCache = 128 << 20
	// maxCallCache is the default size of the cache of resent messages.
	maxCallCache = 32 << 20
)

// memory is the value of --memory, and the source of all sizes that follow from it.
type memory struct {
	// limit is the flag's value; 0 means auto.
	limit Size
	// detected is the limit that auto found, or 0. source names where.
	detected int64
	source   string
	// physical is the memory of the machine. Only auto sets it.
	physical int64
	// model is the memory of the local embedding model, or 0. weights is the part that it always keeps.
	model, weights Size
}

func (m *memory) Type() string { return "size" }

func (m *memory) String() string {
	if m.limit == 0 {
		return autoSize
	}
	return m.limit.String()
}

// Set accepts auto, or a size of at least minMemory.
func (m *memory) Set(v string) error {
	if v == autoSize {
		m.limit = 0
		return nil
	}
	n, ok := parseSize(v)
	if !ok {
		return fmt.Errorf("%q is not a size: use auto, or an integer in bytes, KiB, MiB, GiB or TiB, such as 512MiB", v)
	}
	if n < minMemory {
		return fmt.Errorf("%s is too little memory: the minimum is %s", v, formatSize(minMemory))
	}
	m.limit = Size(n)
	return nil
}

// detect resolves auto to the lower of the cgroup's limit and what GOMEMLIMIT implies. A limit below the minimum gets a
// warning and not an error, because a lightly used node does run in it.
func (m *memory) detect(root fs.FS, goMemLimit string) (warnings []string) {
	if m.limit != 0 {
		return nil
	}
	m.physical = physicalMemory(root)
	if n := cgroupMemoryLimit(root); n > 0 {
		m.detected = n
		m.source = "the cgroup limit of " + formatSize(n)
	}
	n, ok := parseSize(goMemLimit)
	if !ok {
		n, ok = parseSize(strings.TrimSuffix(goMemLimit, "B"))
	}
	isLimited := ok && n < math.MaxInt64-unmanagedBytes
	if isLimited && (m.detected == 0 || n+unmanagedBytes < m.detected) {
		m.detected = n + unmanagedBytes
		m.source = "GOMEMLIMIT=" + goMemLimit
	}
	if m.detected > 0 && Size(m.detected) < m.minimum() {
		m.detected = int64(m.minimum())
		warnings = append(warnings, fmt.Sprintf("%s is too low: the server needs %s of memory under load, and is sized for that",
			m.source, formatSize(m.detected)))
	}
	return warnings
}

// minimum returns the least memory that the node needs.
func (m *memory) minimum() Size { return minMemory + m.model }

func (m *memory) validate() error {
	if m.limit == 0 || m.limit >= m.minimum() {
		return nil
	}
	return fmt.Errorf("--memory %v is too little for --local-embeddings: the minimum is %s", m, formatSize(int64(m.minimum())))
}

// MemoryPlan is how a server divides its memory.
type MemoryPlan struct {
	// Total is the memory that is divided, or 0 if there is no limit. Source says where that number comes from.
	Total  Size
	Source string
	// GoLimit is the soft memory limit of the Go runtime. It may rise to MaxGoLimit: see [MemoryPlan.GoLimitFor].
	GoLimit, MaxGoLimit Size
	// Weights is the heap that the local embedding model takes once it is loaded, or 0.
	Weights Size
	// Cache is the store's block cache, which includes its memtables.
	Cache, memTable, logCache, requests Size
	// appendEntries is cluster.Config.AppendEntries.
	appendEntries int
	// indexStep is rpc.Config.IndexStepBytes, and callCache rpc.Config.CallCacheBytes.
	indexStep, callCache int
}

// GoLimitFor returns the Go memory limit for an amount of live memory. Near a fixed limit, full caches or many connections
// would make the collector run continuously.
func (p MemoryPlan) GoLimitFor(live Size) Size {
	return max(p.GoLimit, min(goLimitPerLiveByte*live, p.MaxGoLimit))
}

func (m *memory) plan() MemoryPlan {
	p := m.divide()
	p.Weights = m.weights
	// auto leaves a quarter of the cgroup or the machine to other processes.
	available := Size(cmp.Or(m.detected, m.physical))/4*3 - unmanagedBytes
	if cacheOutsideHeap {
		available -= p.Cache
	}
	p.MaxGoLimit = max(p.GoLimit, min(available, maxAutoGoLimit+m.model))
	return p
}

// divide returns the sizes with which the server starts.
func (m *memory) divide() MemoryPlan {
	p := MemoryPlan{
		Total: m.limit, Source: "--memory", GoLimit: defaultGoLimit + m.model, Cache: store.DefaultCacheBytes,
		memTable: store.DefaultMemTableBytes, logCache: maxLogCache, requests: rpc.DefaultRequestBudget,
	}
	if m.limit == 0 {
		p.Total = Size(m.detected)
		p.Source = m.source
	}
	if p.Total == 0 {
		return p
	}
	p.Total = max(p.Total, m.minimum()) // validate refuses less, and budgets of 0 would add errors that hide that one
	share := func(of Size) Size { return (p.Total - fixedBytes - m.model) / of / mebibyte * mebibyte }
	cache := share(3)
	margin := max(p.Total/16, minMargin)
	goLimit := max(p.Total-unmanagedBytes-margin, minGoLimit+m.model) / mebibyte * mebibyte
	if m.limit == 0 { // other processes may share the cgroup, so its limit raises nothing above the defaults
		cache = min(cache, p.Cache)
	}
	if cacheOutsideHeap {
		goLimit -= cache
	}
	if m.limit == 0 {
		goLimit = min(goLimit, p.GoLimit)
	}
	p.GoLimit = goLimit
	p.Cache = cache
	p.memTable = min(p.memTable, cache/4)
	if cache < smallCache {
		p.memTable = cache / 8
	}
	p.logCache = min(p.logCache, share(16))
	p.requests = min(p.requests, share(8))
	p.appendEntries = int(min(max(share(1)/bytesPerAppendEntry, 2), 64))
	p.indexStep = int(min(share(64), math.MaxInt32))
	p.callCache = int(min(share(32), maxCallCache))
	return p
}

// CgroupMemoryLimit returns the memory limit of this process's cgroup in bytes, or 0 if there is none.
func CgroupMemoryLimit() int64 { return cgroupMemoryLimit(os.DirFS("/")) }

// Memory returns how the server divides its memory.
func (c *Config) Memory() MemoryPlan { return c.memory.plan() }

// applyTo sizes the caches of a node.
func (p MemoryPlan) applyTo(node *cluster.Config) {
	node.Store.CacheBytes = int64(p.Cache)
	node.Store.MemTableBytes = uint64(p.memTable)
	node.LogCacheBytes = int(p.logCache)
	node.AppendEntries = p.appendEntries
}

// deriveMemory resolves --memory, and sizes the request budgets that have not been set explicitly.
func (c *Config) deriveMemory(from Origins, root fs.FS, getenv func(string) string) {
	if spec := c.Embedding.endpoint.LocalSpec(); spec != nil && c.Embedding.isLocal() {
		c.memory.model = localModelBytes
		c.memory.weights = Size(spec.HeapBytes())
	}
	c.Warnings = append(c.Warnings, c.memory.detect(root, getenv("GOMEMLIMIT"))...)
	p := c.Memory()
	if c.memory.detected > 0 {
		from["memory"] = "auto: " + p.Source
	}
	for flag, budget := range map[string]*Size{
		"request-memory": &c.limits.requestMemory, "partial-request-memory": &c.limits.partialMemory,
	} {
		if from[flag] == "" && *budget != p.requests {
			*budget, from[flag] = p.requests, "derived from memory"
		}
	}
}
