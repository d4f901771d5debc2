//test:norace-file

package rpc

import "testing"

func TestAPutThatDropsTheUserWarns(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	put := func(fields string) webReply {
		return w.call("POST /v1/memories", `{"text": "tea", `+fields+`}`).want(200)
	}
	put(`"key": "k", "metadata": {"user_id": "ada"}`).without("user_dropped")
	put(`"key": "k", "metadata": {"user": "ada"}`).without("user_dropped")
	put(`"key": "k"`).want(200, "user_dropped")
	w.call("GET /v1/memories", "").want(200, "tea").without("user_dropped")
	put(`"key": "k"`).without("user_dropped")

	first := put(`"key": "l", "metadata": {"user_id": "ada"}`).field("id")
	inherited := put(`"supersedes": "` + first + `"`)
	inherited.without("user_dropped")
	put(`"supersedes": "`+inherited.field("id")+`", "metadata": {"topic": "drinks"}`).want(200, "user_dropped")
}
