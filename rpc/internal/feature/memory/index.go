package memory

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Name is the name of the consumer of derived data that indexes memories.
const Name = "memories"

// The kinds of derived rows. Each key ends with the position of the memory, and each value is its expiry.
const (
	kindMember    = 0x50 // the digest of each group that it is in: see groupsOf
	kindNamespace = 0x51 // its namespace, with a NUL after each element and another at the end; only if not superseded
	kindExpiry    = 0x52 // its expiry, if it has one
)

// Consumer returns the consumer that maintains the indexes of memories.
func Consumer() derived.Consumer {
	return derived.Consumer{
		Name: Name, FirstKind: kindMember, LastKind: kindExpiry, Version: 3, Priority: true, Apply: updateIndex, ApplyInReader: updateIndex,
	}
}

func updateIndex(tx *derived.Tx, changes []derived.Change) error {
	remove := func(kind byte, key, _ []byte) { tx.Delete(kind, key) }
	d := subject.Digester{Key: tx.Secret, Tenant: tx.Tenant}
	for _, c := range changes {
		if err := eachRow(d, c.Old, remove); err != nil {
			return err
		}
		if err := eachRow(d, c.New, tx.Set); err != nil {
			return err
		}
	}
	return nil
}

func eachRow(d subject.Digester, v *store.NodeVersion, visit func(kind byte, key, value []byte)) error {
	if v == nil || v.Type != Type {
		return nil
	}
	n, err := v.Node()
	if err != nil {
		return err
	}
	m := stored.Memory(n)
	at := number(uint64(v.Position))
	expiry := number(math.MaxUint64)
	if m.ExpiresAt != nil {
		expiry = instant(m.ExpiresAt.AsTime())
		visit(kindExpiry, slices.Concat(expiry, at), expiry)
	}
	for _, prefix := range groupsOf(d, n) {
		visit(kindMember, slices.Concat(prefix, at), expiry)
	}
	if m.SupersededBy == "" {
		visit(kindNamespace, slices.Concat(namespacePrefix(m.Namespace), []byte{0}, at), expiry)
	}
	return nil
}

// groupsOf returns the digests of each prefix of a memory's namespace, of each entry of its metadata, and of being pinned.
func groupsOf(d subject.Digester, n *pb.Node) (prefixes [][]byte) {
	m := stored.Memory(n)
	for depth := range len(m.Namespace) + 1 {
		prefixes = append(prefixes, memberPrefix(m.Namespace[:depth]))
	}
	for key, resolved := range d.ResolveMemory(n) {
		prefixes = append(prefixes, entryPrefixes(d, key, subject.Listed(resolved))...)
	}
	for _, digest := range d.Unlisted(n) {
		prefixes = append(prefixes, unlistedPrefix(d, digest))
	}
	if m.Pinned {
		prefixes = append(prefixes, pinnedPrefix())
	}
	return prefixes
}

func entryPrefixes(d subject.Digester, key string, values []string) (prefixes [][]byte) {
	for _, value := range values {
		prefixes = append(prefixes, d.Sum("memory entry", key, value)[:graph.LookupKeyBytes])
	}
	return prefixes
}

// pinnedPrefix returns the prefix of the group of pinned memories. It cannot collide with the prefix of a namespace,
// which is made with an empty key.
func pinnedPrefix() []byte { return graph.MemoryKey(nil, "pinned", false) }

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func instant(t time.Time) []byte { return number(uint64(max(t.UnixNano(), 0))) }

func positionOf(key []byte) graph.Position {
	return graph.Position(binary.BigEndian.Uint64(key[len(key)-8:]))
}

func memberPrefix(namespace []string) []byte { return graph.MemoryKey(namespace, "", false) }

func namespacePrefix(namespace []string) (key []byte) {
	for _, e := range namespace {
		key = append(append(key, e...), 0)
	}
	return key
}

// Limits of lists.
const (
	// A page ends when it has read this much, however few memories matched.
	maxPageRows  = 100_000
	maxPageBytes = 256 << 20
)

func checkPaging(limit, offset int32) error {
	if _, err := txn.Limit(limit); err != nil {
		return err
	}
	if offset < 0 {
		return graph.Invalidf("offset", "must not be negative, got %d", offset)
	}
	return nil
}

// A Selection is a valid request to list memories.
type Selection struct {
	// Narrow, if not nil, must accept a memory too.
	Narrow  func(*pb.Node) bool
	request *pb.ListMemoriesRequest
	// metadata includes the user.
	metadata selection.Metadata
	filter   condition
	now      time.Time
	// lookup gets its digester when the snapshot is open.
	lookup *subject.Lookup
}

// NewSelection validates a request.
func NewSelection(req *pb.ListMemoriesRequest, now time.Time) (*Selection, error) {
	lookup := &subject.Lookup{}
	filter, err := compiler{lookup}.parse(req.GetFilter())
	if err != nil {
		return nil, err
	}
	metadata, err := selection.NewMetadata(req.GetMetadata(), "", req.GetUser())
	if err != nil {
		return nil, err
	}
	s := &Selection{request: req, metadata: metadata, filter: filter, now: now, lookup: lookup}
	return s, cmp.Or(checkPaging(req.GetLimit(), req.GetOffset()),
		graph.CheckMemoryKey("namespace", req.GetNamespace(), ""), graph.CheckMetadata("metadata", req.GetMetadata()))
}

// Accepts reports whether a node is a memory that meets the conditions other than the namespace and q.
func (s *Selection) Accepts(n *pb.Node) bool { return s.acceptsWith(n, s.lookup.ResolveMemory) }

func (s *Selection) acceptsWith(n *pb.Node, metadataOf resolver) bool {
	m := stored.Memory(n)
	if m == nil || stored.Expired(m, s.now) {
		return false
	}
	hidesSuperseded := m.SupersededBy != "" && !s.request.IncludeSuperseded
	lacksPin := s.request.PinnedOnly && !m.Pinned
	switch {
	case hidesSuperseded || lacksPin:
		return false
	case s.Narrow != nil && !s.Narrow(n):
		return false
	case len(s.metadata) > 0 && !s.lookup.Has(metadataOf(n), s.metadata):
		return false
	}
	return s.filter == nil || m.Json != "" && s.filter(rawValue(m.Json))
}

// A Cursor is where a page begins: at a position, or at the start if that is 0, and after Skip more matches.
type Cursor struct {
	At   graph.Position
	Skip int
}

// Page returns the selected memories from a cursor on. The page ends before the first memory for which fits returns
// false. It also returns the next cursor, whose At is 0 after the last page.
func (s *Selection) Page(
	rows *derived.Reader, v graph.View, from Cursor, fits func(*pb.Node) (bool, error),
) (page []*pb.Memory, next Cursor, err error) {
	j, d := &join{rows: rows, reverse: s.request.NewestFirst}, s.lookup.Digester
	for key, value := range s.metadata {
		var either [][]byte
		for _, key := range subject.Keys(key) {
			either = append(either, entryPrefixes(d, key, d.Sought(key, value))...)
		}
		j.require(either...)
	}
	if s.request.PinnedOnly {
		j.require(pinnedPrefix())
	}
	if len(s.request.Namespace) > 0 || len(j.conditions) == 0 {
		j.require(memberPrefix(s.request.Namespace))
	}
	next.Skip = from.Skip
	limit, read, bytes := cmp.Or(int(s.request.Limit), txn.DefaultLimit), 0, 0
	resume, err := j.each(from.At, func(at graph.Position) (bool, error) {
		n, err := stored.Decode(v.NodeAt(at))
		full := false
		read++
		bytes += len(n.Record.Wire)
		switch {
		case err != nil:
			return false, err
		case read > maxPageRows || bytes > maxPageBytes:
			full = true
		case !s.Accepts(n.Node): // skip the memory
		case next.Skip > 0:
			next.Skip--
		case len(page) == limit:
			full = true
		default:
			ok, err := fits(n.Node)
			full = !ok
			if err != nil {
				return false, err
			} else if ok {
				page = append(page, stored.Memory(n.Node))
			}
		}
		if full {
			next.At = at
		}
		return !full, nil
	})
	next.At = cmp.Or(next.At, resume)
	return page, next, err
}

// ListNamespaces answers a request. It seeks past each namespace, so its cost does not grow with their memories.
func ListNamespaces(rows *derived.Reader, req *pb.ListNamespacesRequest, now time.Time, alive func() error) (*pb.ListNamespacesResponse, error) {
	if req.MaxDepth < 0 {
		return nil, graph.Invalidf("max_depth", "must not be negative, got %d", req.MaxDepth)
	}
	if err := cmp.Or(checkPaging(req.Limit, req.Offset),
		graph.CheckMemoryKey("prefix", req.Prefix, ""), graph.CheckMemoryKey("suffix", req.Suffix, "")); err != nil {
		return nil, err
	}
	fixed := req.Prefix
	if i := slices.Index(fixed, "*"); i >= 0 {
		fixed = fixed[:i]
	}
	reply, r := &pb.ListNamespacesResponse{}, derived.Range{Kind: kindNamespace, Prefix: namespacePrefix(fixed)}
	for seen, bytes := int32(0), 0; ; {
		namespace, found, err := firstNamespace(rows, r, now)
		if err != nil {
			return nil, err
		}
		if err := alive(); err != nil || !found {
			return reply, err
		}
		r.From = append(namespacePrefix(namespace), 1) // after its own rows, before the namespaces below it
		if !matchesAt(namespace, req.Prefix, 0) || !matchesAt(namespace, req.Suffix, len(namespace)-len(req.Suffix)) {
			continue
		}
		if req.MaxDepth > 0 && len(namespace) >= int(req.MaxDepth) {
			namespace = namespace[:req.MaxDepth]
			r.From = append(namespacePrefix(namespace), 0xff) // UTF-8 has no such byte
		}
		if len(reply.Namespaces) == cmp.Or(int(req.Limit), txn.DefaultLimit) || bytes > graph.MaxReplyBytes/2 {
			reply.NextOffset = seen
			return reply, nil
		}
		seen++
		if seen > req.Offset {
			reply.Namespaces = append(reply.Namespaces, &pb.MemoryNamespace{Elements: namespace})
			bytes += len(r.From)
		}
	}
}

func firstNamespace(rows *derived.Reader, r derived.Range, now time.Time) (namespace []string, found bool, err error) {
	err = rows.Scan(r, func(key, expiry []byte) (bool, error) {
		found = slices.Compare(expiry, instant(now)) > 0
		if found {
			namespace = strings.FieldsFunc(string(key[:len(key)-8]), func(r rune) bool { return r == 0 })
		}
		return !found, nil
	})
	return namespace, found, err
}

// matchesAt reports whether the elements of a namespace match a pattern from an index on.
func matchesAt(namespace, pattern []string, from int) bool {
	return from >= 0 && from+len(pattern) <= len(namespace) &&
		slices.EqualFunc(pattern, namespace[from:from+len(pattern)], func(p, e string) bool { return p == "*" || p == e })
}

// RemoveExpired returns the deletion of some of the memories that have expired. It has no writes if there are none.
func RemoveExpired(rows *derived.Reader, now time.Time) (*Removal, error) {
	removal := &Removal{}
	return removal, rows.Scan(derived.Range{Kind: kindExpiry, To: instant(now)}, func(key, _ []byte) (bool, error) {
		s, err := stored.Decode(rows.View.NodeAt(positionOf(key)))
		return !stored.Expired(stored.Memory(s.Node), now) || !removal.Add(s, true), err
	})
}
