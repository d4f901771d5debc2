package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file holds what a hotel's assistant stores from release 0.7.0 on, at feature level 6, and how it continues.

// hotelToken is the dummy credential of a hosted tool. Release 0.7.0 stored it.
const hotelToken = "dummy-token-of-the-hotel"

// forgettingArgs is extractionArgs for a server on which the message "Please forget ID" forgets that memory.
func forgettingArgs(t *testing.T) []string {
	asks := regexp.MustCompile(`Please forget ([0-9a-f-]{36})`)
	url := startModelWith(t, func(request string) string {
		match := asks.FindStringSubmatch(request)
		if match == nil {
			return kettleFacts
		}
		return fmt.Sprintf(`{"facts": [], "forget": [{"quote": %q, "memory_id": %q, "statement": null}]}`, match[0], match[1])
	})
	return []string{"--extraction-url", url, "--extraction-model", "fake", "--extraction-forget"}
}

// recordHotel stores an interaction, a call with only a cost, and a memory that replaced the text of another source.
// It returns the paths that read them.
func (s shop) recordHotel() []string {
	first := s.interact("room", "", "I need a smoking room")
	s.post("/v1/calls", `{"session_key": "hotel-USER", "call_id": "fee-USER", "model": "m-fee", "input": "The fee?",
		"output": "None.", "usage": {"cost": 0.25}}`)
	const memory = `{"namespace": ["hotel", "USER"], "key": "room", "user": "guest-USER", "text": %q, "source_ids": [%s]}`
	s.post("/v1/memories", memory, "Needs a smoking room", fmt.Sprintf("%q", field(first, "prompt_id")))
	s.post("/v1/memories", memory, "Needs a quiet floor", "")
	return s.paths(`/v1/responses/room-USER/context /v1/usage?session_key=hotel-USER&group_by=model
		/v1/memories?namespace=hotel&namespace=USER`)
}

// interact records the call NAME-USER of Gemini's Interactions API. previous is the id of the call before it, or empty.
func (s shop) interact(name, previous, text string) any {
	chain := ""
	if previous != "" {
		chain = fmt.Sprintf(`"previous_interaction_id": %q, `, s.expand(previous))
	}
	return s.post("/v1/calls", `{"session_key": "hotel-USER", "session_metadata": {"user": "guest-USER"},
		"input": {%s"model": "m-7", "input": %q},
		"output": {"id": "%s-USER", "model": "m-7", "status": "completed",
			"steps": [{"type": "model_output", "content": [{"type": "text", "text": "Noted."}]}],
			"usage": {"total_input_tokens": 10, "total_output_tokens": 2, "total_tokens": 12}}}`, chain, text, name)
}

// callHostedTool records a call whose tool has a credential.
func (s shop) callHostedTool() any {
	return s.post("/v1/calls", `{"session_key": "booking-USER", "call_id": "booking-USER", "output": "Booked.",
		"input": {"model": "m-7", "input": "Book it.", "tools": [
			{"type": "mcp", "server_label": "rooms", "server_url": "https://rooms.example.com", "authorization": %q}]}}`, hotelToken)
}

// recordForgetting extracts a fact, and then the user's request to forget it. The server needs forgettingArgs.
func (s shop) recordForgetting() {
	extract := func(message string) any {
		s.post("/v1/calls", `{"session_key": "suite-USER", "session_metadata": {"user": "guest-USER"}, "input": %q, "output": "Yes."}`, message)
		return s.post("/v1/memories/extract", `{"session_key": "suite-USER", "namespace": ["hotel", "USER"]}`)
	}
	id := field(list(extract("I bought a kettle"), "memories")[0], "id")
	expectJSON(s.t, "the request to forget", extract(fmt.Sprint("Please forget ", id)), `{"forgotten_ids": [%q]}`, id)
}

// continueHotel builds on those records. The release left ada's in the store, and bob's only in the log.
func continueHotel(t *testing.T, f fixture) {
	node := current.startNode(t, f.dir+"/node", vaultArgs(f.dir)...)
	a := api{address: node.Address()}
	for _, user := range []string{"ada", "bob"} {
		s := shop{t, a, user}
		s.continueHotel()
		s.resendHostedTool()
		current.at(a.address).erase(t, "user=guest-"+user)
		expectJSON(t, "the calls after the erasure", s.get("/v1/calls?user=guest-USER"), `{"calls": []}`)
	}
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", f.dir+"/node")
}

func (s shop) continueHotel() {
	s.interact("towels", "room-USER", "And more towels")
	expectJSON(s.t, "the continued interaction", s.get("/v1/responses/towels-USER/context"),
		`{"messages": [{"role": "user"}, {"role": "assistant"}, {"role": "user"}]}`)
	expectJSON(s.t, "the usage with only a cost", s.get("/v1/usage?session_key=hotel-USER&model=m-fee"), `{"rows": [{"cost": 0.25}]}`)

	profile := fmt.Sprint(list(s.get("/v1/recall?q=kettle+smoking+towels&user=guest-USER&profile=true"), "items"))
	has := func(text string) bool { return strings.Contains(profile, text) }
	if !has("Needs a quiet floor") || slices.ContainsFunc([]string{"kettle", "smoking"}, has) {
		s.t.Errorf("got the profile %s, want the current fact, and neither the forgotten nor the replaced one", profile)
	}
}

// resendHostedTool repeats a call that the release stored with its credential.
func (s shop) resendHostedTool() {
	context := s.get("/v1/responses/booking-USER/context")
	if text := fmt.Sprint(context); strings.Contains(text, hotelToken) || !strings.Contains(text, "rooms.example.com") {
		s.t.Errorf("want the hosted tool without its credential, got %s", text)
	}
	stored := field(context, "response_id")
	expectJSON(s.t, "the resent call", s.callHostedTool(), `{"response_id": %q}`, stored)
	expectJSON(s.t, "the usage of the resent call", s.get("/v1/usage?session_key=booking-USER"), `{"rows": [{"calls": "1"}]}`)
}
