package langfuse

import (
	"iter"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// numbers returns a list of the numbers below a size whose batches end after 7 items, as ours do at a size in bytes.
func numbers(size int) list[int] {
	prefix := strings.Repeat("t", maxNumberBytes)
	read := func(w window) iter.Seq2[batch[int], error] {
		return func(yield func(batch[int], error) bool) {
			next := int(w.offset)
			if w.token != "" {
				next, _ = strconv.Atoi(strings.TrimPrefix(w.token, prefix))
			}
			for {
				b := batch[int]{total: count{matches: size}}
				for ; next < size && len(b.items) < min(7, int(w.limit)); next++ {
					b.items = append(b.items, next)
				}
				if next < size {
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

// slowToCount returns 1,000 numbers with a total that times out.
func slowToCount() list[int] {
	l := numbers(1000)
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

// tooManyToCount returns 1,000 numbers with a count that stops at 150.
func tooManyToCount() list[int] {
	l := numbers(1000)
	read := l.read
	l.read = func(w window) iter.Seq2[batch[int], error] {
		if !w.withTotal {
			return read(w)
		}
		return func(yield func(batch[int], error) bool) { yield(batch[int]{total: count{150, true}}, nil) }
	}
	return l
}

func TestAClientReachesEveryRowIfTheCountStops(t *testing.T) {
	counted := slowToCount()
	counted.accepts = func(int) (bool, error) { return true, nil }
	counted.count = &paging.Count{}
	for name, l := range map[string]list[int]{"indexed": slowToCount(), "counted": counted, "too many": tooManyToCount()} {
		rows := 0
		for page, pages := 1, 1; page <= pages; page++ {
			reply, err := l.reply(&request{ctx: t.Context(), query: url.Values{"limit": {"100"}, "page": {strconv.Itoa(page)}}})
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
	const many = 3 * maxFiltered
	for name, c := range map[string]struct {
		size, every int
		hasCursors  bool
	}{
		"indexed": {1000, 1, false}, "indexed with cursors": {1000, 1, true}, "filtered": {1000, 9, false}, "filtered with cursors": {1000, 9, true},
		"long": {many, 90, false}, "long with cursors": {many, 90, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := numbers(c.size)
			l.hasCursors = c.hasCursors
			if c.every > 1 {
				l.accepts = func(n int) (bool, error) { return n%c.every == 0, nil }
			}
			var want []string
			for n := 0; n < c.size; n += c.every {
				want = append(want, strconv.Itoa(n))
			}
			got, metas := followCursors(t, l)
			isExact := c.size != many
			if meta := metas[0]; isExact != (meta["totalItems"] == len(want)) || isExact != (meta["totalIsLowerBound"] == nil) {
				t.Errorf("the first page of %d items has %v", len(want), meta)
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestOnlyAListWithCursorsEndsAPageAmongRareMatches(t *testing.T) {
	for _, hasCursors := range []bool{true, false} {
		l := numbers(3 * maxFiltered)
		l.hasCursors = hasCursors
		l.accepts = func(n int) (bool, error) { return n == 1500 || n == 2999, nil }
		got, metas := followCursors(t, l)
		if !slices.Equal(got, []string{"1500", "2999"}) {
			t.Errorf("cursors %v: got %v, want both matches", hasCursors, got)
		}
		if first := metas[0]; hasCursors != (first["stoppedEarly"] == true) || hasCursors == (first["totalItems"] == 2) {
			t.Errorf("cursors %v: the first page has %v", hasCursors, first)
		}
	}
}

// followCursors returns the ids of all pages of 10, and what each page says of itself.
func TestAFilterThatTimesOutNamesTheRemedy(t *testing.T) {
	l := numbers(10)
	l.accepts = func(int) (bool, error) { return false, status.Error(codes.DeadlineExceeded, "too slow") }
	_, err := l.reply(&request{ctx: t.Context(), query: url.Values{}})
	if got := status.Convert(err); got.Code() != codes.DeadlineExceeded || !strings.Contains(got.Message(), "time range") {
		t.Errorf("got %v", err)
	}
}

func followCursors(t *testing.T, l list[int]) (ids []string, metas []object) {
	for cursor := "1"; cursor != ""; {
		reply, err := l.reply(&request{ctx: t.Context(), query: url.Values{"limit": {"10"}, "cursor": {cursor}}})
		if err != nil {
			t.Fatal(err)
		}
		meta := reply.(object)["meta"].(object)
		metas = append(metas, meta)
		ids = append(ids, idsOf(reply.(object)["data"].([]object))...)
		cursor, _ = meta["cursor"].(string)
	}
	return ids, metas
}
