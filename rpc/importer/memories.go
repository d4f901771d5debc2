package importer

// This file imports memories. They go through MemoryService, so they are masked and indexed like any other put.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/mcp"
)

const memoryBatch, memoryBatchBytes = 250, 1 << 20

// memoryFormat reads one memory, or one entity or relation of @modelcontextprotocol/server-memory.
type memoryFormat struct {
	// The reader sets these fields for the current file before it calls Read.
	writer *memoryWriter
	dates  *fileDates
}

func (memoryFormat) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	hasStoreKey := f.Present("key") && (f.Present("text") || f.Present("json"))
	isStoreItem := f.Present("namespace") || hasStoreKey
	isStoredMemory := memoryKey(f) != "" && !conversation.IsMessage(f) && isStoreItem
	isMemory := f.FirstText("memory") != "" || isStoredMemory
	return input.ClaimIf(knowledgeType(f) != "" || isMemory && conversation.Of(h.First()) == nil)
}

// memoryKey returns the member that has the value of a memory, or "".
func memoryKey(f jsonvalue.Fields) string {
	for _, key := range []string{"memory", "text", "json", "value", "content", "fact"} {
		if f.Filled(key) {
			return key
		}
	}
	return ""
}

func knowledgeType(f jsonvalue.Fields) string {
	switch {
	case f.Present("entityType") && f.Present("name"):
		return "entity"
	case f.Present("relationType") && f.Present("from"):
		return "relation"
	}
	return ""
}

func (format memoryFormat) Read(it *input.Item, out *records.Builder) error {
	f := it.Fields
	w := format.writer
	m := pendingMemory{where: it.Where}
	var err error
	switch kind := knowledgeType(f); {
	case kind != "" && w.namespace.HasPlaceholder():
		err = errors.New("is a record of a knowledge graph, whose namespace takes no placeholder")
	case kind != "":
		m.knowledge = f.With("type", jsonvalue.Quote(kind)).Encode()
		err = mcp.CheckRecord(m.knowledge)
	case memoryColumns(f).Filled("superseded_by"):
		out.NoteOnce("superseded", it.Where, "superseded memories are not imported")
		return nil
	default:
		m.put, err = readMemory(out, it, w.namespace)
	}
	if err != nil {
		out.Problem(it.Where, "%v", err)
		return nil
	}
	if m.put != nil {
		format.dates.add(m.put.SaidAt, m.put.Metadata)
	}
	w.read++
	w.batch = append(w.batch, m)
	w.bytes += len(it.Raw)
	if len(w.batch) < memoryBatch && w.bytes < memoryBatchBytes {
		return nil
	}
	return w.flush()
}

// memoryColumns gives the members of a memory their usual spelling.
func memoryColumns(f jsonvalue.Fields) jsonvalue.Fields {
	renamed := f.Renamed("namespace", "key", "id", "memory", "text", "json", "value", "content", "fact", "metadata", "user_id", "user",
		"pinned", "ttl_seconds", "expires_at", "expiration_date", "superseded_by", "said_at", "updated_at", "created_at", "timestamp", "date")
	maps.Copy(renamed, f.Only("userId", "createdAt", "updatedAt")) // programs filter by the metadata that they wrote
	return renamed
}

// memoryTime returns the first of the members that holds a time, and its name. An ambiguous one is an error, because a
// second import would not correct the stored memory.
func memoryTime(s *records.Builder, f jsonvalue.Fields, keys ...string) (*timestamppb.Timestamp, string, error) {
	for _, key := range keys {
		if _, err := s.ISODate(key, f.Value(key)); err != nil {
			return nil, "", err
		}
		if t := s.Time(f, key); t != nil {
			return t, key, nil
		}
	}
	return nil, "", nil
}

// keepDate moves a local midnight, which stands for a date, into that day in UTC. Recall shows and matches UTC days.
func keepDate(s *records.Builder, at *timestamppb.Timestamp, written string) *timestamppb.Timestamp {
	local, err := time.Parse(time.RFC3339, strings.Replace(written, " ", "T", 1))
	if err != nil {
		local = at.AsTime().In(cmp.Or(cmp.Or(s.Clock, &records.Clock{}).Zone, time.UTC))
	}
	if _, offset := local.Zone(); at != nil && offset > 0 && local.Format(time.TimeOnly) == "00:00:00" {
		return timestamppb.New(local.Add(time.Duration(offset) * time.Second))
	}
	return at
}

// readMemory returns the put that creates a memory. One without a key or an id gets a key from its content.
func readMemory(s *records.Builder, it *input.Item, prefix extract.Template) (*pb.PutMemoryRequest, error) {
	f := memoryColumns(it.Fields)
	expires, _, expiryErr := memoryTime(s, f, "expires_at", "expiration_date")
	timeKeys := append([]string{"said_at", "updated_at", "created_at", "timestamp", "date"}, records.LogTimeKeys()...)
	if s.Source.Columns.HasTarget("timestamp") {
		timeKeys = slices.Insert(timeKeys, 0, "timestamp")
	}
	said, saidKey, err := memoryTime(s, f, timeKeys...)
	written, _ := jsonvalue.ParseFields(it.Raw) // a stated meaning does not change the key
	if err := cmp.Or(expiryErr, err); err != nil {
		return nil, err
	}
	put := &pb.PutMemoryRequest{
		IfVersion: proto.Int64(0), Metadata: map[string]string{},
		Key:       cmp.Or(f.FirstValue("key", "id"), records.DeriveID("memories/1", "key", jsonvalue.Compact(written.Encode()))),
		ExpiresAt: expires,
	}
	if f.Filled("said_at") || said.AsTime().Before(time.Now()) { // a later date is that of an event
		put.SaidAt = keepDate(s, said, f.Value(saidKey))
	}
	list := jsonvalue.Elements(jsonvalue.Embedded(f["namespace"]))
	for _, element := range list {
		put.Namespace = append(put.Namespace, jsonvalue.Fields{"": element}.Value(""))
	}
	if list == nil {
		for _, element := range strings.FieldsFunc(f.Value("namespace"), func(r rune) bool { return r == '/' }) {
			plain, _ := url.PathUnescape(element) // a percent sign that begins no escape stays
			put.Namespace = append(put.Namespace, cmp.Or(plain, element))
		}
	}
	key := memoryKey(f)
	if text, ok := f.Text(key); ok && key != "json" {
		put.Text = text
	} else {
		put.Json = f.Value(key)
	}
	if ttl := f.Number("ttl_seconds"); ttl != nil && put.ExpiresAt == nil {
		put.TtlSeconds = *ttl
	}
	switch pinned := strings.ToLower(strings.TrimSpace(f.Value("pinned"))); pinned {
	case "true", "t", "yes", "y", "1", "1.0", "x":
		put.Pinned = proto.Bool(true)
	case "false", "f", "no", "n", "0", "0.0", "":
	default:
		s.Warn("pinned", it.Where, fmt.Sprintf("pinned %q is neither true nor false, so the memory is not pinned", records.CutLong(pinned)))
	}
	rest := f.Without(key, "namespace", "key", "id", "metadata", "expires_at", "ttl_seconds", "pinned", "version", "score",
		"embedding", "vector", "said_at")
	s.Credentials.MaskData(rest)
	s.Credentials.MaskMetadata(f)
	own := f.EmbeddedObject("metadata")
	s.Credentials.AddStored(rest, message.InContent)
	s.Credentials.AddStored(own, message.InContent)
	pairs := slices.Concat(records.Flatten(rest), records.Flatten(own))
	user := records.UserIn(pairs)
	if user == "" {
		s.NoteLikelyUser(pairs)
	}
	for _, p := range records.WithUser(pairs, user) {
		if p.Value != "" && p.Value != "[]" {
			put.Metadata[p.Key] = p.Value
		}
	}
	filled, err := prefix.Fill(put.Metadata)
	if err != nil {
		return nil, err
	}
	if slices.Contains(filled, message.MaskedCredential) {
		return nil, errors.New("the namespace names a column that is masked as a credential")
	}
	put.Namespace = append(filled, put.Namespace...)
	return put, graph.CheckMemoryKey("", put.Namespace, put.Key)
}

// A pendingMemory has either a put or a record of the knowledge graph.
type pendingMemory struct {
	where     string
	put       *pb.PutMemoryRequest
	knowledge []byte
}

// A memoryWriter writes the memories of a file in batches. The zero value only counts them.
type memoryWriter struct {
	ctx       context.Context
	sends     bool
	conn      grpc.ClientConnInterface
	namespace extract.Template
	// refused receives the memories that were sent and not stored.
	refused func(where string, kind Kind, reason string)

	batch []pendingMemory
	bytes int
	// Each memory that is read and sent counts as one of the other four.
	read, created, extended, unchanged, skipped int64
}

func (w *memoryWriter) flush() error {
	batch := w.batch
	w.batch, w.bytes = nil, 0
	if !w.sends || batch == nil {
		return nil
	}
	if w.conn == nil {
		return errors.New("has memories, which need Options.Memories")
	}
	var knowledge [][]byte
	for _, m := range batch {
		if m.put == nil {
			knowledge = append(knowledge, m.knowledge)
		}
	}
	merged, err := (&mcp.Client{Conn: w.conn, Namespace: w.namespace}).Merge(w.ctx, bytes.Join(knowledge, nil))
	changed := int64(merged.ChangedEntities + merged.NewRelations + merged.Skipped)
	w.created += int64(merged.NewEntities + merged.NewRelations)
	w.extended += int64(merged.ChangedEntities - merged.NewEntities)
	if err != nil {
		return records.ServerError{Err: err}
	}
	w.unchanged += int64(len(knowledge)) - changed
	w.skipped += int64(merged.Skipped)
	for range merged.Skipped {
		w.refused("", KindErased, "an entity, an observation or a relation was erased or deleted")
	}
	puts := slices.DeleteFunc(batch, func(m pendingMemory) bool { return m.put == nil })
	if err := w.create(puts); err != nil {
		return records.ServerError{Err: err}
	}
	return nil
}

// explain words the server's refusal of a single put in the terms of the import.
func (w *memoryWriter) explain(refusal error) string {
	if !w.namespace.HasPlaceholder() || !hasReason(refusal, graph.ReasonKeyMasked) {
		return strings.TrimPrefix(status.Convert(refusal).Message(), "puts[0].")
	}
	return "a plugin would mask the value that fills in the namespace, such as a mail address, or the record's id, and neither can be " +
		"stored masked: use ids without personal data, or import each user into the namespace that `memory extract` reports"
}

// create puts memories whose keys are free, and halves a refused batch to find the others.
func (w *memoryWriter) create(batch []pendingMemory) error {
	if len(batch) == 0 {
		return nil
	}
	memories := graphgrpc.NewMemoryServiceClient(w.conn)
	req := &pb.BatchMemoriesRequest{Imported: true}
	for _, m := range batch {
		req.Puts = append(req.Puts, m.put)
	}
	_, err := memories.Batch(w.ctx, req)
	exists := status.Code(err) == codes.Aborted
	switch m := batch[0]; {
	case err == nil:
		w.created += int64(len(batch))
	case !exists && !isRefusal(err):
		return err
	case len(batch) > 1:
		if err := w.create(batch[:len(batch)/2]); err != nil {
			return err
		}
		return w.create(batch[len(batch)/2:])
	case !exists:
		w.skipped++
		w.refused(m.where, kindOf(err), w.explain(err))
	default:
		difference, err := w.compareWithStored(memories, m.put)
		if err != nil {
			return err
		}
		if difference == "" {
			w.unchanged++
		} else {
			w.skipped++
			w.refused(m.where, "", fmt.Sprintf("the memory %q is stored %s", records.CutLong(m.put.Key), difference))
		}
	}
	return nil
}

// compareWithStored says how the memory that has the key of a put differs from it, or returns "".
func (w *memoryWriter) compareWithStored(memories graphgrpc.MemoryServiceClient, put *pb.PutMemoryRequest) (string, error) {
	stored, err := memories.Get(w.ctx, &pb.MemoryRef{Namespace: put.Namespace, Key: put.Key})
	if err != nil {
		return "", err
	}
	userIn := func(metadata map[string]string) string { return cmp.Or(metadata["user_id"], metadata["user"]) }
	user := userIn(put.Metadata)
	isSameUser := userIn(stored.Metadata) == user
	if !isSameUser && user != "" && mask.In(userIn(stored.Metadata)) { // only the server knows whom a mask stands for
		isSameUser, err = w.belongsTo(memories, stored, user)
	}
	switch {
	case err != nil:
		return "", err
	case !isSameUser:
		return "for another user, and stays; to give each user a namespace, pass -n 'users/{user_id}'", nil
	case stored.Text != put.Text || jsonvalue.Compact([]byte(stored.Json)) != jsonvalue.Compact([]byte(put.Json)):
		return "with another or a masked value, which stays", nil
	}
	return "", nil
}

func (w *memoryWriter) belongsTo(memories graphgrpc.MemoryServiceClient, stored *pb.Memory, user string) (bool, error) {
	req := &pb.ListMemoriesRequest{Namespace: stored.Namespace, User: user, IncludeQuarantined: true}
	for {
		page, err := memories.List(w.ctx, req)
		isListed := slices.ContainsFunc(page.GetMemories(), func(m *pb.Memory) bool { return m.Id == stored.Id })
		if isListed || page.GetNextPageToken() == "" {
			return isListed, err
		}
		req.PageToken = page.NextPageToken
	}
}
