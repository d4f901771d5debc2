package load

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// The calls of etcd that are compared with ours, and the numbers of the fields that they have: etcdserverpb, version 3.
const (
	methodEtcdPut   method = "/etcdserverpb.KV/Put"
	methodEtcdTxn   method = "/etcdserverpb.KV/Txn"
	methodEtcdRange method = "/etcdserverpb.KV/Range"

	etcdKey, etcdValue               protowire.Number = 1, 2 // of a put
	etcdRangeEnd, etcdLimit          protowire.Number = 2, 3 // of a range, whose key is 1
	etcdSuccess, etcdRequestPut      protowire.Number = 2, 2 // of a transaction and of one of its operations
	etcdCompare, etcdFailure         protowire.Number = 1, 3 // of a transaction
	etcdRequestRange, etcdSucceeded  protowire.Number = 1, 2 // of an operation, and of a transaction's reply
	etcdComparedKey, etcdVersion     protowire.Number = 3, 4 // of a comparison, which by default is "the version equals"
	etcdResponses, etcdResponseRange protowire.Number = 3, 1 // of a transaction's reply, and of one of its operations
	etcdPairs, etcdFoundKey, etcdHas protowire.Number = 2, 1, 5
)

const (
	// etcdRows are the keys that a client of etcd needs for the guarantees of AddPrompt: the node, its two edges in both
	// directions, the session's entry, and the idempotency key.
	etcdRows = 7
	// etcdRowBytes is the length of a value of a transaction beside the first, which has the size of the content.
	etcdRowBytes = 32
	etcdPage     = 1000
	etcdLoad     = 100
)

// EtcdWorkloads returns the comparison workloads for etcd version 3. They use the same client, timing and read-back as
// ours.
func EtcdWorkloads() []Workload {
	return []Workload{
		{Name: "etcd-put", Short: "Put of one key", clients: 256, batch: 1, run: (*bench).etcdPuts},
		{Name: "etcd-txn", Short: "Txn that puts the 7 keys of a prompt, unless its idempotency key exists", clients: 256, batch: etcdRows, run: (*bench).etcdPuts},
		{Name: "etcd-get", Short: "Range of one key, linearizable", clients: 64, writeWorkload: "etcd-put", run: (*bench).etcdGets},
		{Name: "etcd-batch", Short: "Txn that reads 100 keys, linearizable", clients: 16, batch: 100, writeWorkload: "etcd-put", run: (*bench).etcdBatchGets},
		{Name: "etcd-range", Short: "first page (100) of a session's keys, linearizable", clients: 16, writeWorkload: "etcd-put", run: (*bench).etcdRanges},
		{Name: "etcd-watch", Short: "Put while each client watches the keys of one session", clients: 1000, sessions: 1000, rate: 1000, run: (*bench).etcdWatches},
	}
}

// An etcdWriter writes new keys, one or more a call, and remembers what was acknowledged.
type etcdWriter struct {
	client  int
	size    int // bytes of the first value, and of all when same
	keys    int
	same    bool
	left    int // calls to make, -1 for no end
	asked   uint64
	written []uint64
	key     []byte
	part    []byte
}

// firstEtcdCall numbers the calls of a run above those of earlier runs, so that its keys are new.
func firstEtcdCall() uint64 { return uint64(time.Now().UnixMicro()) }

// etcdKeyOf is the name of the n-th key of a call, in ascending order for each client.
func etcdKeyOf(b []byte, client int, call uint64, n int) []byte {
	return fmt.Appendf(b, "c%05d/%016d/%03d", client, call, n)
}

// seedOfCall gives each call distinct contents.
func (w *etcdWriter) seedOfCall(call uint64, n int) uint64 {
	return uint64(w.client)<<40 ^ call<<8 ^ uint64(n)
}

func (w *etcdWriter) sizeOf(n int) int {
	if n == 0 || w.same {
		return w.size
	}
	return min(w.size, etcdRowBytes)
}

func (w *etcdWriter) put(b []byte, n int) []byte {
	w.key = etcdKeyOf(w.key[:0], w.client, w.asked, n)
	b = appendBytesField(b, etcdKey, w.key)
	return appendTextField(b, etcdValue, w.seedOfCall(w.asked, n), w.sizeOf(n))
}

func (w *etcdWriter) next(b []byte) (method, []byte) {
	w.asked++
	if w.keys == 1 {
		return methodEtcdPut, w.put(b, 0)
	}
	for n := range w.keys {
		w.part = w.put(w.part[:0], n)
		b = appendEtcdOperation(b, etcdSuccess, etcdRequestPut, w.part)
	}
	// The last key is the idempotency key. An absent key has version 0, and a retry would read the first outcome.
	w.part = appendVarintField(appendBytesField(w.part[:0], etcdComparedKey, w.key), etcdVersion, 0)
	b = appendBytesField(b, etcdCompare, w.part)
	w.part = appendBytesField(w.part[:0], etcdKey, w.key)
	return methodEtcdTxn, appendEtcdOperation(b, etcdFailure, etcdRequestRange, w.part)
}

// appendEtcdOperation appends a request to a branch of a transaction.
func appendEtcdOperation(b []byte, branch, kind protowire.Number, request []byte) []byte {
	b = protowire.AppendTag(b, branch, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(1+protowire.SizeBytes(len(request))))
	return appendBytesField(b, kind, request)
}

// etcdSucceededIn reports whether the condition of a transaction held. Protobuf omits a field that is false.
func etcdSucceededIn(reply []byte) bool {
	for len(reply) > 0 {
		field, _, n := protowire.ConsumeField(reply)
		if n < 0 || field == etcdSucceeded {
			return n > 0
		}
		reply = reply[n:]
	}
	return false
}

func (w *etcdWriter) took(reply []byte) error {
	if w.keys > 1 && !etcdSucceededIn(reply) {
		return fmt.Errorf("key %s exists, so the transaction stored nothing", w.key)
	}
	w.written = append(w.written, w.asked)
	if w.left > 0 {
		w.left--
	}
	return nil
}

func (w *etcdWriter) operations() int64 { return 1 }

func (w *etcdWriter) more() bool { return w.left != 0 }

// An etcdReader reads back a writer's acknowledged writes, page by page.
type etcdReader struct {
	of   *etcdWriter
	call int // which of of.written comes next, and which key of it
	key  int
	from []byte
	text []byte
}

func (r *etcdReader) next(b []byte) (method, []byte) {
	if r.from == nil {
		r.from = fmt.Appendf(nil, "c%05d/", r.of.client)
	}
	b = appendBytesField(b, etcdKey, r.from)
	b = appendBytesField(b, etcdRangeEnd, fmt.Appendf(nil, "c%05d0", r.of.client)) // '0' comes after '/'
	return methodEtcdRange, appendVarintField(b, etcdLimit, etcdPage)
}

func (r *etcdReader) took(reply []byte) error {
	found := 0
	err := eachField(reply, func(field protowire.Number, pair []byte) error {
		if field != etcdPairs {
			return nil
		}
		found++
		return r.pair(pair)
	})
	if err == nil && found == 0 && r.more() {
		err = fmt.Errorf("read back: of %d acknowledged calls to etcd, those from %d on are not there", len(r.of.written), r.call+1)
	}
	return err
}

// pair compares a key and its value with the next expected ones. Unacknowledged writes may be present too.
func (r *etcdReader) pair(pair []byte) error {
	key, err := bytesField(pair, etcdFoundKey)
	if err != nil {
		return err
	}
	r.from = append(append(r.from[:0], key...), 0)
	if !r.more() {
		return nil
	}
	call := r.of.written[r.call]
	want := etcdKeyOf(nil, r.of.client, call, r.key)
	switch order := bytes.Compare(key, want); {
	case order < 0:
		return nil
	case order > 0:
		return fmt.Errorf("read back: key %s was acknowledged and is not there", want)
	}
	value, err := bytesField(pair, etcdHas)
	if err != nil {
		return err
	}
	r.text = appendText(r.text[:0], r.of.seedOfCall(call, r.key), r.of.sizeOf(r.key))
	if !bytes.Equal(value, r.text) {
		return fmt.Errorf("read back: key %s has another value than was written", want)
	}
	r.key++
	if r.key == r.of.keys {
		r.call++
		r.key = 0
	}
	return nil
}

func (r *etcdReader) operations() int64 { return 1 }

func (r *etcdReader) more() bool { return r.call < len(r.of.written) }

func (b *bench) etcdPuts(ctx context.Context) error {
	var writers []*etcdWriter
	scripts := b.each(func() script {
		w := &etcdWriter{client: len(writers), size: b.Size, keys: b.Batch, left: -1, asked: firstEtcdCall()}
		writers = append(writers, w)
		return w
	})
	if err := b.measure(ctx, scripts); err != nil {
		return err
	}
	return b.etcdReadBack(ctx, writers)
}

// etcdReadBack reads back and compares all acknowledged writes. It counts calls, not keys.
func (b *bench) etcdReadBack(ctx context.Context, writers []*etcdWriter) error {
	const atOnce = 8
	for some := range slices.Chunk(writers, atOnce) {
		var scripts []script
		for _, w := range some {
			if len(w.written) > 0 {
				scripts = append(scripts, &etcdReader{of: w})
			}
			b.result.Acknowledged += int64(len(w.written))
		}
		if len(scripts) > 0 {
			if err := b.target.exhaust(ctx, scripts); err != nil {
				return err
			}
		}
		for _, s := range scripts {
			b.result.ReadBack += int64(s.(*etcdReader).call)
		}
	}
	return nil
}
