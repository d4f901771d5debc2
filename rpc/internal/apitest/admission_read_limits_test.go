//test:norace-file

package apitest

import (
	"fmt"
	"testing"
)

func TestASearchWarnsOfTheWordsThatItIgnores(t *testing.T) {
	t.Parallel()
	r := start(t)
	words := func(first, count int) (text string) {
		for i := range count {
			text += fmt.Sprint(first+i, "+")
		}
		return text
	}
	r.record(obj{"input": words(100, 40), "output": "a"})
	w := r.web(nil)
	w.call("GET /v1/search?q="+words(100, 32), "").want(200).without("shorten the query")
	w.call("GET /v1/search?q="+words(100, 33), "").want(200, "shorten the query")
	w.call("GET /v1/search?q="+words(500, 128)+"100", "").want(200, "shorten the query")
}

func TestTotalsAndChangesWarnOfTheScoreNamesThatTheyOmit(t *testing.T) {
	t.Parallel()
	r := start(t)
	var last string
	for i := range 40 {
		last = r.recordAt(noonOf(0), obj{"input": fmt.Sprint("q", i), "output": "a"}).ResponseId
	}
	w := r.web(nil)
	requests := []string{"GET /v1/usage", "GET /v1/usage/changes?after=2025-03-01&before=2025-03-02"}
	for _, request := range requests {
		w.call(request, "").want(200).without("score names")
	}
	for i := range 101 {
		w.call("POST /v1/scores", fmt.Sprintf(`{"name": "n%d", "value": 1, "response_id": %q}`, i, last)).want(200)
	}
	for _, request := range requests {
		w.call(request, "").want(200, "score names")
	}
}
