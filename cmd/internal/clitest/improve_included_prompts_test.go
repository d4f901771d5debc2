package clitest

import (
	"net/url"
	"strings"
	"testing"
)

const policyReference = "@@@langfusePrompt:name=policy|label=production@@@"

func TestIncludedPromptsReachTheModel(t *testing.T) {
	s := startTryServer(t, answerCarrier)
	release := func(name, text string) { s.command("prompt", "create", name, "--text", text, "--label", "production") }
	callModel := func(args ...string) { s.command(append(args, "--model", "m", "--model-url", s.model.URL)...) }
	release("policy", "Refuse {{what}}.")
	release("helpdesk", "Help {{who}}. Rule: "+policyReference)
	replayServer(s.api).must(t, `{"call_id": "asked", "model": "m", "template": {"name": "helpdesk", "version": "1"}, "output": "No.",
	 "input": [{"role": "system", "content": "Help Ada. Rule: Refuse refunds. It is Monday!"}, "A refund?"]}`, "record")

	// Both values are read from the recorded text, and the application's own sentence stays.
	release("helpdesk", "Assist {{who}}. Rule: "+policyReference)
	callModel("replay", "asked", "--prompt-version", "2")
	s.wantLastRequest("Assist Ada. Rule: Refuse refunds. It is Monday!")
	callModel("dataset", "run", "cases", "--prompt", "helpdesk", "--var", "who=Bob", "--var", "what=gifts")
	s.wantLastRequest("Assist Bob. Rule: Refuse gifts.")

	form := s.signIn("default", "writer").open("try?name=helpdesk&version=2").want(200, policyReference, "variable.what")
	result := form.press("start=1&variable.what=loans").finish()
	s.wantLastRequest("Assist Ada. Rule: Refuse loans. It is Monday!")
	result.press("save=1").want(200, "Version 3", policyReference)

	// The recorded text no longer fits the prompt, so its values are unknown.
	release("policy", "Deny {{what}}.")
	const noValue = `The variable "what" has no value`
	moved := form.open("try?name=helpdesk&version=1").want(200, "variable.what", noValue)
	moved.press("variable.what=loans").want(200).without(noValue)

	release("policy", "Agree.")
	callModel("replay", "asked", "--prompt-version", "1")
	s.wantLastRequest("Help Ada. Rule: Agree.")
	typed := url.Values{
		"start": {"1"}, "role": {"system", "user"}, "members": {"", ""}, "content": {policyReference, "Is " + policyReference + " text?"},
	}
	form.open("try?call=asked&edit=messages").press(typed.Encode()).finish()
	s.wantLastRequest(`"Agree."`)
	s.wantLastRequest("Is " + policyReference + " text?")

	release("relevance", "Judge {{answer}}. "+policyReference)
	judged := []string{"dataset", "run", "cases", "--judge", "relevance", "--model", "m", "--model-url", s.model.URL}
	judged = append(judged, "--address", s.api)
	execute(t, "", judged...) // it fails, because the model gives no verdict
	s.wantLastRequest(". Agree.")

	s.command("prompt", "label", "helpdesk", "2", "production", "--remove")
	s.command("prompt", "label", "relevance", "1", "production", "--remove")
	s.command("prompt", "delete", "policy", "--all")
	calls := len(s.model.Requests())
	const missing = `includes "policy" with the label production, which does not exist`
	if got := execute(t, "", judged...); !strings.Contains(got.err, missing) {
		t.Errorf("a judge without its included prompt: got %+v", got)
	}
	form.press("start=1").want(400, missing, policyReference)
	s.wantCalls(calls)
}
