package langfuse

import (
	"errors"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

func TestListRefusesPagesThatNeedUnreadRecords(t *testing.T) {
	items := []object{{"id": "d"}, {"id": "c"}, {"id": "b"}, {"id": "a"}}
	for _, c := range []struct {
		name, query string
		cut         bool
		want        []object // nil if the page is refused
		pages       int
	}{
		{"last page of a complete list", "limit=3&page=2", false, items[3:], 2},
		{"beyond a complete list", "limit=2&page=3", false, []object{}, 2},
		{"last full page announces another", "limit=2&page=2", true, items[2:], 3},
		{"newest first", "limit=2&orderBy=timestamp.desc", true, items[:2], 3},
		{"partly read page", "limit=3&page=2", true, nil, 0},
		{"unread page", "limit=2&cursor=3", true, nil, 0},
		{"oldest first", "limit=2&orderBy=timestamp.asc", true, nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			query, err := url.ParseQuery(c.query)
			if err != nil {
				t.Fatal(err)
			}
			got, err := listing[object]{items: items, cut: c.cut}.reply(&request{query: query}, asItIs)
			if c.want == nil {
				if !errors.Is(err, graph.Invalid) || !strings.Contains(err.Error(), "newest 20000 records") {
					t.Fatalf("got %v, %v; want a refusal that names the limit", got, err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			reply := got.(object)
			if !reflect.DeepEqual(reply["data"], c.want) || reply["meta"].(object)["totalPages"] != c.pages {
				t.Errorf("got %v, want %v and %d pages", reply, c.want, c.pages)
			}
		})
	}
}
