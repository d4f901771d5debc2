package langfuse

import (
	"iter"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// numbers returns a list of the numbers below 1,000 whose batches end after 7 items, as ours do at a size in bytes.
func numbers() list[int] {
	prefix := strings.Repeat("t", maxNumberBytes)
	read := func(w window) iter.Seq2[batch[int], error] {
		return func(yield func(batch[int], error) bool) {
			next := int(w.offset)
			if w.token != "" {
				next, _ = strconv.Atoi(strings.TrimPrefix(w.token, prefix))
			}
			for {
				b := batch[int]{total: 1000}
				for ; next < 1000 && len(b.items) < min(7, int(w.limit)); next++ {
					b.items = append(b.items, next)
				}
				if next < 1000 {
					b.next = prefix + strconv.Itoa(next)
				}
				if !yield(b, nil) || b.next == "" {
					return
				}
			}
		}
	}
	return list[int]{read: read, present: func(n int) (object, error) { return object{"id": strconv.Itoa(n)}, nil }}
}

// slowToCount returns numbers() with a total that times out.
func slowToCount() list[int] {
	l := numbers()
	read := l.read
	l.read = func(w window) iter.Seq2[batch[int], error] {
		if !w.withTotal {
			return read(w)
		}
		return func(yield func(batch[int], error) bool) {
			yield(batch[int]{}, status.Error(codes.DeadlineExceeded, "too slow"))
		}
	}
	return l
}

func TestAClientReachesEveryRowIfTheCountTimesOut(t *testing.T) {
	counted := slowToCount()
	counted.accepts = func(int) (bool, error) { return true, nil }
	counted.count = &paging.Count{}
	for name, l := range map[string]list[int]{"indexed": slowToCount(), "counted": counted} {
		rows := 0
		for page, pages := 1, 1; page <= pages; page++ {
			reply, err := l.reply(&request{ctx: t.Context(), query: url.Values{"limit": {"100"}, "page": {strconv.Itoa(page)}}, clock: time.Now})
			if err != nil {
				t.Fatal(err)
			}
			meta := reply.(object)["meta"].(object)
			if isExact := meta["totalIsLowerBound"] == nil; isExact != (page == 10) {
				t.Errorf("%s: page %d has %v", name, page, meta)
			}
			pages = meta["totalPages"].(int)
			rows += len(reply.(object)["data"].([]object))
		}
		if rows != 1000 {
			t.Errorf("%s: got %d rows, want 1000", name, rows)
		}
	}
}

func TestPagesHaveEachMatchOnceAndAnIncompleteCountSaysSo(t *testing.T) {
	for name, c := range map[string]struct {
		every      int
		hasCursors bool
		tick       time.Duration
	}{
		"indexed": {1, false, 0}, "indexed with cursors": {1, true, 0}, "filtered": {9, false, 0}, "filtered with cursors": {9, true, 0},
		"slow": {9, false, countTime}, "slow with cursors": {9, true, countTime},
	} {
		t.Run(name, func(t *testing.T) {
			l := numbers()
			l.hasCursors = c.hasCursors
			if c.every > 1 {
				l.accepts = func(n int) (bool, error) { return n%c.every == 0, nil }
			}
			var got, want []string
			for n := 0; n < 1000; n += c.every {
				want = append(want, strconv.Itoa(n))
			}
			now := time.Unix(0, 0)
			clock := func() time.Time {
				now = now.Add(c.tick)
				return now
			}
			for cursor := "1"; cursor != ""; {
				reply, err := l.reply(&request{ctx: t.Context(), query: url.Values{"limit": {"10"}, "cursor": {cursor}}, clock: clock})
				if err != nil {
					t.Fatal(err)
				}
				meta := reply.(object)["meta"].(object)
				isExact := c.tick == 0
				if cursor == "1" && (isExact != (meta["totalItems"] == len(want)) || isExact != (meta["totalIsLowerBound"] == nil)) {
					t.Errorf("the first page of %d items has %v", len(want), meta)
				}
				got = append(got, idsOf(reply.(object)["data"].([]object))...)
				cursor, _ = meta["cursor"].(string)
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}
