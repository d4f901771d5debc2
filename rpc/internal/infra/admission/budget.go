package admission

import (
	"errors"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"
	protobuf "google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// smallMessageBytes is the size up to which a request or reply is not counted, so that large messages cannot starve
// small ones. It is low because a connection can leave a hundred unread replies on the server for as long as it lives.
const smallMessageBytes = 4 << 10

// ErrOverBudget refuses a request before it is decoded, or the reply of a read before it is sent.
var ErrOverBudget = errors.New("the memory budget for requests and replies in flight is exhausted")

// errDecodedTooLarge refuses a request with very many small entries.
var errDecodedTooLarge = &graph.Error{
	Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE",
	Message: "the request has so many list and map entries that it would exceed 64 MiB when decoded (OTLP: 192 MiB): split it",
}

// errExceedsBudget refuses a call that an idle node would refuse too, so it must not be retried.
var errExceedsBudget = &graph.Error{
	Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE",
	Message: "the request or its reply exceeds the whole memory budget of this node: send or ask for less at a time, " +
		"or raise --request-memory and --partial-request-memory",
}

// A budget bounds, over all connections, the decoded bytes of the large requests being handled and the bytes of the
// large replies not yet written.
type budget struct {
	limit    int64
	reserved atomic.Int64
	// onFull is called when a reply does not fit. It may be nil.
	onFull func()
}

// tryReserve reserves the bytes, or returns false if they do not fit.
func (b *budget) tryReserve(bytes int64) bool {
	if b.reserved.Add(bytes) <= b.limit {
		return true
	}
	b.reserved.Add(-bytes)
	return false
}

// forceReserve reserves the bytes even if they exceed the limit.
func (b *budget) forceReserve(bytes int64) { b.reserved.Add(bytes) }

func (b *budget) release(bytes int64) { b.reserved.Add(-bytes) }

// The codec passes its result to the receiver of a message in one of these unknown fields: why decoding failed, that
// the message was refused or is too large, or how many bytes are reserved for it. A caller cannot forge them, because the codec
// discards unknown fields.
const (
	decodeErrorField   protowire.Number = 1<<29 - 1
	refusedField       protowire.Number = 1<<29 - 2
	reservedField      protowire.Number = 1<<29 - 3
	oversizedField     protowire.Number = 1<<29 - 4
	exceedsBudgetField protowire.Number = 1<<29 - 5
)

// annotate sets one of the fields above to n and clears the others.
func annotate(m protobuf.Message, field protowire.Number, n int64) {
	b := protowire.AppendTag(nil, field, protowire.VarintType)
	m.ProtoReflect().SetUnknown(protowire.AppendVarint(b, uint64(n)))
}

// annotation returns the field above that a message has, or 0, and its encoded value.
func annotation(v any) (field protowire.Number, value []byte) {
	m, ok := v.(protobuf.Message)
	if !ok || len(m.ProtoReflect().GetUnknown()) == 0 {
		return 0, nil
	}
	unknown := m.ProtoReflect().GetUnknown()
	number, _, n := protowire.ConsumeTag(unknown)
	if n < 0 {
		return 0, nil
	}
	return number, unknown[n:]
}

// takeReserved returns the bytes reserved for a message and removes the annotation. The caller must release them.
func takeReserved(v any) int64 {
	field, value := annotation(v)
	if field != reservedField {
		return 0
	}
	n, _ := protowire.ConsumeVarint(value)
	v.(protobuf.Message).ProtoReflect().SetUnknown(nil)
	return int64(n)
}

// A Reservation is one call's share of the memory budget. It is safe for concurrent use.
type Reservation struct {
	budget *budget
	// viaCodec is true if the call's messages pass this package's gRPC codec.
	viaCodec bool
	// decode is nil unless the transport fills in the request late; see DecodeWith.
	decode func() error

	mu     sync.Mutex
	bytes  int64
	closed bool
}

// replace releases the bytes held and takes ownership of others, which must be reserved already.
func (r *Reservation) replace(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.release(r.bytes)
	r.bytes = bytes
	if r.closed {
		r.budget.release(bytes)
		r.bytes = 0
	}
}

// growthStep is the unit in which a reservation grows while a reply is being built.
const growthStep = 16 << 10

// Grow extends the reservation to cover a message of the given size. It returns [ErrOverBudget] if that may fit later,
// and a final error if it never will.
func (r *Reservation) Grow(bytes int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if bytes <= smallMessageBytes || int64(bytes) <= r.bytes || r.closed {
		return nil
	}
	if int64(bytes) > r.budget.limit {
		return errExceedsBudget
	}
	more := (int64(bytes) - r.bytes + growthStep - 1) / growthStep * growthStep
	more = min(more, r.budget.limit-r.bytes)
	if !r.budget.tryReserve(more) {
		if r.budget.onFull != nil {
			r.budget.onFull()
		}
		return ErrOverBudget
	}
	r.bytes += more
	return nil
}

// Received accounts for a request message. It returns an error if the message does not fit the budget or, over gRPC,
// could not be decoded; the message must not be used then. A stream calls Release before it receives each message.
func (r *Reservation) Received(m any) error {
	if r.decode != nil {
		if err := r.decode(); err != nil {
			return err
		}
	}
	if !r.viaCodec {
		return r.Grow(sizeOf(m))
	}
	if bytes := takeReserved(m); bytes > 0 {
		r.replace(bytes)
	}
	return decodeError(m)
}

// Release releases the bytes held. The reservation stays usable.
func (r *Reservation) Release() { r.replace(0) }

// detach empties the reservation and returns its bytes, raised to at least size even if that exceeds the limit. The
// caller must release them.
func (r *Reservation) detach(size int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	bytes := max(r.bytes, size)
	r.budget.forceReserve(bytes - r.bytes)
	r.bytes = 0
	return bytes
}

// Close releases the reservation, and also the bytes of any message that is received later.
func (r *Reservation) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.release(r.bytes)
	r.bytes = 0
	r.closed = true
}

// reserveEncoded reserves the wire size of a request that will be decoded into m. If that does not fit, it marks m as
// refused.
func (b *budget) reserveEncoded(m protobuf.Message, bytes int) (reserved int64, ok bool) {
	b.release(takeReserved(m)) // if a unary call sends a second request, gRPC decodes it into the same message
	if bytes <= smallMessageBytes {
		return 0, true
	}
	if !b.tryReserve(int64(bytes)) {
		b.refuse(m, bytes)
		return 0, false
	}
	return int64(bytes), true
}

// reserveDecoded replaces the reservation of the wire size by one of the decoded size. If that does not fit, it marks m
// as refused.
func (b *budget) reserveDecoded(m protobuf.Message, reserved int64, bytes int) (now int64, ok bool) {
	size := int64(bytes)
	if size <= smallMessageBytes {
		size = 0
	}
	if more := size - reserved; bytes > decodedLimit(descriptorOf(m)) || more > 0 && !b.tryReserve(more) {
		b.release(reserved)
		b.refuse(m, bytes)
		return 0, false
	} else if more < 0 {
		b.release(-more)
	}
	return size, true
}

// refuse marks a request of the given size as refused.
func (b *budget) refuse(m protobuf.Message, bytes int) {
	field := refusedField
	if int64(bytes) > b.limit && bytes <= decodedLimit(descriptorOf(m)) {
		field = exceedsBudgetField
	}
	protobuf.Reset(m)
	annotate(m, field, int64(bytes))
}
