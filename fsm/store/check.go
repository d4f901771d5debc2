package store

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/internal/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Fault classifies a finding.
type Fault string

// Faults that can be detected without knowing the graph's rules.
const (
	// FaultKey: an invalid key.
	FaultKey Fault = "key"
	// FaultValue: a value that does not decode or does not match its key.
	FaultValue Fault = "value"
	// FaultForm: a value that decodes but is not canonically encoded.
	FaultForm Fault = "form"
	// FaultMissing: a row that a record implies is missing. FaultStray: a row exists that no record implies.
	FaultMissing Fault = "missing"
	FaultStray   Fault = "stray"
	// FaultCount: a counter differs from a recount.
	FaultCount Fault = "count"
	// FaultPosition: a position that has not been allocated.
	FaultPosition Fault = "position"
	// FaultFeed: the feed has a gap, or its length disagrees with the system row.
	FaultFeed Fault = "feed"
	// FaultDigest: the stored digest does not match the rows.
	FaultDigest Fault = "digest"
	// FaultRead: rows cannot be read.
	FaultRead Fault = "read"
)

// Finding is one inconsistency found by a check.
type Finding struct {
	Fault Fault `json:"fault"`
	// Space is the keyspace, or the kind of file.
	Space string `json:"space"`
	// Key is a human-readable description of the row's key, or the file name.
	Key string `json:"key"`
	// Raw is the key in hexadecimal, empty for a file.
	Raw string `json:"raw,omitempty"`
	// Problem describes the fault as a phrase whose implied subject is Key.
	Problem string `json:"problem"`
}

// NewFinding returns a finding about the row with the given key.
func NewFinding(fault Fault, key []byte, format string, args ...any) Finding {
	return Finding{Fault: fault, Space: Space(key), Key: Describe(key), Raw: hex.EncodeToString(key), Problem: fmt.Sprintf(format, args...)}
}

// passes is the maximum number of scans. A store without faults needs only one.
const passes = 6

// progressEvery is how many rows are read between two calls of CheckOptions.Progress.
const progressEvery = 4096

// CheckOptions configures a check. The zero value runs only the row checks and discards their findings.
type CheckOptions struct {
	// Report is called once for each finding.
	Report func(Finding)
	// Visit, if not nil, is called for each record in each pass. It runs semantic checks and reports its own findings.
	Visit func(Row)
	// Next, if not nil, is called after each pass and reports whether Visit needs another.
	Next func() bool
	// Progress is called with the number of rows read so far, over all passes. Its error aborts the check.
	Progress func(rows uint64) error
	// Room is the approximate maximum number of keys held in memory; 0 means ledger.DefaultRoom.
	Room int
}

// Checked summarizes a check.
type Checked struct {
	Rows     uint64 `json:"rows"`
	Nodes    uint64 `json:"nodes"`
	Edges    uint64 `json:"edges"`
	Sessions uint64 `json:"sessions"`
	Events   uint64 `json:"events"`
	Outcomes uint64 `json:"outcomes"`
	// Digest is recomputed from the rows.
	Digest [4]uint64 `json:"-"`
	// Whole is false if a read error left the check incomplete.
	Whole bool `json:"whole"`
	// Unnamed counts the ledger groups that have a mismatch but were not examined, because there were too many.
	Unnamed int `json:"unnamed_groups"`
}

// Check scans every row in bounded memory and reports inconsistencies: malformed keys and values, dangling or missing
// index entries, and mismatches in id lookups, counters, the feed and the digest. Rows under a tombstone are checked
// like any others until they are swept. It returns an error only if Progress does.
func (sn *Snapshot) Check(o CheckOptions) (Checked, error) {
	if o.Room == 0 {
		o.Room = ledger.DefaultRoom
	}
	if o.Report == nil {
		o.Report = func(Finding) {}
	}
	c := &check{o: o, sn: sn, books: ledger.New(o.Room), metered: map[graph.Tenant]bool{}}
	for range passes {
		if err := c.pass(); err != nil {
			return c.done, err
		}
		c.books.Differences(c.differs)
		// Call both without short-circuiting: each selects the keys for its next pass.
		more := c.books.Next()
		theirs := o.Next != nil && o.Next()
		if !c.done.Whole || !more && !theirs {
			break
		}
	}
	if c.done.Whole {
		c.done.Unnamed = c.books.Unseen()
	}
	return c.done, nil
}

// check is the state of a running check.
type check struct {
	o     CheckOptions
	sn    *Snapshot
	books *ledger.Ledger
	// done holds the totals of the first pass; later passes read the same rows.
	done  Checked
	later bool
	read  uint64
	// last is the newest event so far in this pass.
	last EventKey
	// tombstones holds those seen so far in this pass.
	tombstones map[tombstoneMark]bool
	// metered holds the tenants that have a row, and so a counter of stored bytes.
	metered map[graph.Tenant]bool
	// derived holds the digest of the derived rows of each kind.
	derived [256][4]uint64
}

type tombstoneMark struct {
	tenant   graph.Tenant
	position graph.Position
	session  bool
}

// errStopped marks an error from Progress, so that it is not reported as a finding.
var errStopped = errors.New("check was stopped")

func (c *check) pass() error {
	c.last, c.tombstones = EventKey{}, map[tombstoneMark]bool{}
	if !c.later {
		c.done = Checked{Whole: true}
	}
	for space := 0; space < 256; space++ {
		r := keyRange{lower: []byte{byte(space)}, upper: []byte{byte(space) + 1}}
		if space == 255 {
			r.upper = nil
		}
		err := c.space(r)
		if errors.Is(err, errStopped) {
			return errors.Unwrap(err)
		}
		if err != nil {
			c.done.Whole = false
			c.report(Finding{Fault: FaultRead, Space: spaceName(byte(space)), Problem: err.Error()})
		}
	}
	if !c.later && c.done.Whole {
		c.system()
		c.derivedDigest()
	}
	c.later = true
	return nil
}

// space reads a range of keys.
func (c *check) space(r keyRange) error {
	rows, err := c.sn.reader().open(r, false)
	if err != nil {
		return err
	}
	defer rows.close()
	for ok := rows.first(); ok; ok = rows.next() {
		key := rows.key()
		value, err := rows.value()
		if err != nil {
			return withKey(key, err)
		}
		if c.read++; c.o.Progress != nil && c.read%progressEvery == 0 {
			if err := c.o.Progress(c.read); err != nil {
				return stopped{err}
			}
		}
		if !c.later {
			c.done.Rows++
			c.sum(key, value)
		}
		c.row(key, value)
	}
	return rows.err()
}

type stopped struct{ error }

func (stopped) Is(target error) bool { return target == errStopped }
func (s stopped) Unwrap() error      { return s.error }

// sum adds a row to the digest.
func (c *check) sum(key, value []byte) {
	if !covered(key) {
		return
	}
	// A row that does not decode is reported by its own check.
	if h, err := rowHash(key, value); err == nil {
		c.done.Digest = add(c.done.Digest, h)
	}
}

// report reports a finding in the first pass only; later passes would repeat it.
func (c *check) report(f Finding) {
	if !c.later {
		c.o.Report(f)
	}
}

func (c *check) fault(fault Fault, key []byte, format string, args ...any) {
	if !c.later {
		c.o.Report(NewFinding(fault, key, format, args...))
	}
}

func (c *check) show(r Row) {
	if c.o.Visit != nil {
		c.o.Visit(r)
	}
}

// The ledger key of a row that other rows imply is its key, its value and the length of the value.

func (c *check) stored(key, value []byte) { c.books.Stored(entry(key, value), 1) }
func (c *check) due(key, value []byte)    { c.books.Due(entry(key, value), 1) }

// count records the stored value of a counter in the ledger.
func (c *check) count(key []byte, n uint64) { c.books.Stored(entry(key, nil), int64(n)) }

// counts adds one to the expected value of a counter.
func (c *check) counts(key []byte) { c.books.Due(entry(key, nil), 1) }

func entry(key, value []byte) []byte {
	return append(append(append(make([]byte, 0, len(key)+len(value)+1), key...), value...), byte(len(value)))
}

// differs reports an index entry or counter that disagrees with the records.
func (c *check) differs(e []byte, sides ledger.Entry) {
	n := int(e[len(e)-1])
	key, value := e[:len(e)-1-n], e[len(e)-1-n:len(e)-1]
	switch {
	case isCounter(key):
		c.o.Report(NewFinding(FaultCount, key, "is %d, but a recount gives %d", sides.Stored, sides.Due))
	case sides.Stored > sides.Due:
		c.o.Report(NewFinding(FaultStray, key, "exists%s, but no record implies it", target(key, value)))
	default:
		c.o.Report(NewFinding(FaultMissing, key, "is missing%s, but a record implies it", target(key, value)))
	}
}

func isCounter(key []byte) bool {
	return key[0] == spaceTenant && len(key) > tenantPrefixBytes && key[tenantPrefixBytes-1] == kindCounter
}

// target describes a value for a finding: the position of an id lookup, or the event count of a tenant feed row.
func target(key, value []byte) string {
	if len(value) == 0 {
		return ""
	}
	n, err := decodeNumber(value)
	switch {
	case err != nil:
		return fmt.Sprintf(" with the value %x", value)
	case key[0] == spaceTenantFeed:
		return fmt.Sprintf(" with %d events", n)
	default:
		return fmt.Sprintf(", pointing to position %d", n)
	}
}

// system compares the system row with the results of the scan.
func (c *check) system() {
	sys, read := c.sn.System(), c.done
	if read.Digest != sys.Digest {
		c.fault(FaultDigest, systemKey, "has the digest %x, but the rows give %x", sys.Digest, read.Digest)
	}
	if read.Events != sys.EventRows {
		c.fault(FaultFeed, systemKey, "says that %d events are retained, but there are %d", sys.EventRows, read.Events)
	}
	if sys.Events < sys.EventRows {
		c.fault(FaultFeed, systemKey, "says that %d events were emitted and %d of them are retained", sys.Events, sys.EventRows)
	}
	switch {
	case read.Events > 0 && c.last != sys.LastEvent:
		c.fault(FaultFeed, systemKey, "says that the last event is %v, it is %v", sys.LastEvent, c.last)
	case read.Events == 0 && sys.Trimmed != sys.LastEvent:
		c.fault(FaultFeed, systemKey, "says that the last event is %v and the last trimmed one %v, but the feed is empty", sys.LastEvent, sys.Trimmed)
	}
	if row, ok, err := c.sn.reader().get(systemKey); err == nil && ok && !bytes.Equal(row, sys.encode()) {
		c.fault(FaultForm, systemKey, "is not canonically encoded")
	}
}
