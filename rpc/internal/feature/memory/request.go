// Package memory plans the writes of memories, lists them from derived data, and assembles what a query recalls. Package
// txn commits the plans. See DESIGN.md.
package memory

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Type is the node type of memories.
const Type = stored.MemoryType

// Limits of a request. The metadata limits leave space for the entries that plugins see and add.
const (
	MaxBatch           = 1000
	maxMetadataEntries = 48
	maxMetadataBytes   = 8 << 10
)

var cueEntries = []string{stored.CuesMetadata, stored.BasicMetadata}

// A Put is a valid request to write one memory.
type Put struct {
	// Memory has the id that a new memory would get. Plugins may change its value and metadata before it is planned.
	*pb.Memory
	// SubjectDigests are the digests of the metadata entries that plugins changed.
	SubjectDigests [][]byte
	// Path is the prefix of its fields in the request.
	Path      string
	ifVersion *int64
	// pinned is nil if the put does not mention it.
	pinned *bool
	// sent is the metadata of the request, with its user and without its cues.
	sent map[string]string
	user string
	// predecessor is the superseded memory as it was when the put took its metadata, or nil.
	predecessor *pb.Memory
	// single is true for MemoryService.Put, which no LangGraph store calls.
	single bool
}

// inherits reports whether a put takes metadata from the memory that it supersedes.
func (p *Put) inherits() bool { return p.Supersedes != "" && !p.statesUser() }

// clipCues cuts the cues to the part that is matched if the metadata is too large, so that no put is refused for them.
func (p *Put) clipCues() {
	if _, has := p.Metadata[stored.CuesMetadata]; has && metadataBytes(p.Metadata) > maxMetadataBytes {
		p.Metadata[stored.CuesMetadata] = stored.Cues(p.Memory)
	}
}

// addCuesTo gives a repeated memory the entries `cues` and `basic` that it lacks, and reports whether there were any. A
// repeat adds no sources and no digests, so an erasure could not find entries that come from the former or were masked.
func (p *Put) addCuesTo(m *pb.Memory) (added bool) {
	if len(p.SourceIds) > 0 || len(p.SubjectDigests) > 0 {
		return false
	}
	for _, key := range cueEntries {
		value := p.Metadata[key]
		fits := metadataBytes(m.Metadata)+len(key)+len(value) <= maxMetadataBytes
		if value != "" && m.Metadata[key] == "" && fits {
			if m.Metadata == nil {
				m.Metadata = map[string]string{}
			}
			m.Metadata[key] = value
			added = true
		}
	}
	return added
}

// hasOtherCues reports whether a put has a value of `cues` or `basic` that its resulting memory lacks.
func (p *Put) hasOtherCues(m *pb.Memory) bool {
	return slices.ContainsFunc(cueEntries, func(key string) bool { return p.Metadata[key] != "" && p.Metadata[key] != m.GetMetadata()[key] })
}

func metadataBytes(metadata map[string]string) (size int) {
	for key, value := range metadata {
		size += len(key) + len(value)
	}
	return size
}

// A Batch is a valid request to change memories.
type Batch struct {
	Puts                       []*Put
	deletes, refreshes, checks []*pb.MemoryRef
	pins, unpins               []*pb.MemoryRef
	Withdrawals                []Withdrawal
	// imported is set if the puts come from a file.
	imported bool
}

// Pin adds a memory to those that the batch pins.
func (b *Batch) Pin(id string) { b.pins = append(b.pins, &pb.MemoryRef{Id: id}) }

func element(list string, i int) string { return list + "[" + strconv.Itoa(i) + "]." }

// NewBatch validates a request.
func NewBatch(req *pb.BatchMemoriesRequest) (*Batch, error) {
	b := &Batch{deletes: req.GetDeletes(), refreshes: req.GetRefreshes(), checks: req.GetChecks()}
	b.pins, b.unpins = req.GetPins(), req.GetUnpins()
	if n := len(req.GetPuts()) + len(b.refs()); n == 0 || n > MaxBatch {
		return nil, graph.Invalidf("puts", "and the other lists have %d entries together, must be 1 to %d", n, MaxBatch)
	}
	for i, put := range req.GetPuts() {
		sent, err := metadataWithUser(put)
		if err != nil {
			return nil, graph.Moved(err, "", element("puts", i))
		}
		p := &Put{Path: element("puts", i), ifVersion: put.IfVersion, pinned: put.Pinned, user: put.User, Memory: &pb.Memory{
			Id: txn.NewID(), Namespace: put.Namespace, Key: put.Key, Text: put.Text, Json: put.Json, Metadata: maps.Clone(sent),
			SourceIds: put.SourceIds, Supersedes: put.Supersedes, TtlSeconds: put.TtlSeconds, ExpiresAt: put.ExpiresAt,
			Pinned: put.GetPinned(), SaidAt: put.SaidAt,
		}}
		p.sent = stored.WithoutCues(sent)
		p.clipCues()
		if err := p.validate(); err != nil {
			return nil, graph.Moved(err, "", p.Path)
		}
		b.Puts = append(b.Puts, p)
	}
	return b, cmp.Or(CheckRefs("deletes", b.deletes), CheckRefs("refreshes", b.refreshes), CheckRefs("checks", b.checks),
		CheckRefs("pins", b.pins), CheckRefs("unpins", b.unpins))
}

// metadataWithUser returns the metadata of a put, with its user unless the metadata names that user already.
func metadataWithUser(put *pb.PutMemoryRequest) (map[string]string, error) {
	isUser := func(key string) bool { return put.Metadata[key] == put.User }
	switch {
	case put.User == "" || slices.ContainsFunc(subject.UserKeys(), isUser):
		return put.Metadata, nil
	case len(put.User) > graph.MaxNameBytes:
		return nil, graph.Invalidf("user", "is %d bytes, at most %d", len(put.User), graph.MaxNameBytes)
	case subject.HasUserKey(put.Metadata):
		return nil, graph.Invalidf("user", "differs from the user in metadata")
	}
	metadata := map[string]string{}
	maps.Copy(metadata, put.Metadata)
	metadata["user_id"] = put.User
	return metadata, nil
}

func (b *Batch) refs() []*pb.MemoryRef {
	return slices.Concat(b.deletes, b.refreshes, b.checks, b.pins, b.unpins)
}

func (p *Put) validate() error {
	size := metadataBytes(p.sent)
	_, reserved := p.Metadata[txn.AddressEntry]
	switch err := graph.CheckMemory(p.Memory); {
	case err != nil:
		return err
	case p.Json == "" && strings.TrimSpace(p.Text) == "":
		return graph.Invalidf("text", "has only white space")
	case len(p.sent) > maxMetadataEntries || size > maxMetadataBytes:
		return graph.Invalidf("metadata", "has %d entries of %d bytes, at most %d of %d", len(p.sent), size, maxMetadataEntries, maxMetadataBytes)
	case reserved:
		return graph.Invalidf("metadata", "the key %s is reserved", txn.AddressEntry)
	case p.TtlSeconds > 0 && p.ExpiresAt != nil:
		return graph.Invalidf("ttl_seconds", "cannot be combined with expires_at")
	case p.Key == "" && p.ifVersion != nil:
		return graph.Invalidf("key", "is required with if_version")
	}
	if rest := graph.WithoutRecalled(p.Text); p.Key == "" && rest != p.Text {
		p.Text = strings.TrimSpace(rest)
		if p.Text == "" {
			return graph.Invalidf("text", "has only recalled text, which is stored already")
		}
	}
	return nil
}

// CheckRefs validates the references in a field of a request.
func CheckRefs(field string, refs []*pb.MemoryRef) error {
	if len(refs) > MaxBatch {
		return graph.Invalidf(field, "has %d entries, at most %d", len(refs), MaxBatch)
	}
	for i, ref := range refs {
		err := graph.CheckMemoryKey("namespace", ref.GetNamespace(), ref.GetKey())
		switch {
		case ref.GetId() == "" && ref.GetKey() == "":
			err = graph.Invalidf("key", "or id is required")
		case ref.Id != "" && (ref.Key != "" || len(ref.Namespace) > 0):
			err = graph.Invalidf("id", "cannot be combined with a namespace or a key")
		case ref.Id != "":
			err = graph.CheckID("id", ref.Id)
		}
		if err != nil {
			return graph.Moved(err, "", element(field, i))
		}
	}
	return nil
}

// Names returns the ids and lookup keys that a batch uses. Two batches that share one are likely to conflict.
func (b *Batch) Names() (names []string) {
	for _, ref := range b.refs() {
		names = append(names, cmp.Or(ref.Id, string(graph.MemoryKey(ref.Namespace, ref.Key, false))))
	}
	for _, p := range b.Puts {
		if p.Key == "" {
			names = append(names, string(graph.MemoryValueKey(p.Memory)))
		} else {
			names = append(names, string(graph.MemoryKey(p.Namespace, p.Key, false)))
		}
	}
	return names
}
