package request

// This file reads what an importer adds to the calls of a chat.

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// MaxChatNames bounds the other users of an imported answer, and the agents that it hands over to.
const MaxChatNames = 32

// FromAnswer translates a part of an imported chat. Its messages are not what was sent to the model, so unlike
// [Recognizer.Call] it takes no digests of their form.
func FromAnswer(a *pb.ImportAnswer) (*Call, error) {
	req := cmp.Or(a.Call, a.Unanswered)
	c, err := FromRequest(req)
	if err != nil {
		return nil, err
	}
	c.ParametersOrder = message.OrderOf(c.Parameters, req.GetOrderJson(), "")
	c.ToolsOrder = message.OrderOf(c.Tools, req.GetOrderJson(), "")
	return c, c.setAnswer(a)
}

func (c *Call) setAnswer(a *pb.ImportAnswer) error {
	c.ResponseID = a.ResponseId
	c.AnswerID = a.Id
	c.Chat = a
	c.removeUserOfMetadata() // the metadata of a message may name its speaker
	v := &Validator{}
	v.answer(a)
	asked := v.time("prompt_time", a.PromptTime)
	if asked.Unix() > 0 && asked.Before(cmp.Or(c.End, c.Start)) {
		c.PromptTime = asked
	}
	for _, e := range c.Executions {
		e.Echo = true
	}
	if c.IsUnanswered() {
		c.Reporter = "" // no other instrumentation reports what is no call
	}
	return v.Err
}

func (v *Validator) answer(a *pb.ImportAnswer) {
	if a.Id == "" {
		v.fail("id", "is required")
	}
	v.Name("id", a.Id)
	if a.ResponseId != "" {
		v.Err = cmp.Or(v.Err, graph.CheckID("response_id", a.ResponseId))
	}
	if a.Unanswered != nil && (a.Call != nil || a.Unanswered.Output != nil || a.Unanswered.CallId != "" || a.ResponseId != "") {
		v.fail("unanswered", "allows no call or response_id beside it, and has no output or call_id")
	}
	if a.TotalTokens < 0 || a.TotalTokens > message.MaxTokens {
		v.fail("total_tokens", "is %d, 0 to %d", a.TotalTokens, int64(message.MaxTokens))
	}
	v.details("prompts", a.Prompts, recorded.MaxMessages)
	v.details("tool_calls", a.ToolCalls, recorded.MaxToolCalls)
	v.chatNames("transfers_to", a.TransfersTo)
	v.chatNames("other_users", a.OtherUsers)
}

func (v *Validator) details(field string, list []*pb.ImportDetails, most int) {
	v.count(field, len(list), most)
	for _, details := range list {
		v.time(field+".time", details.GetTime())
		v.Metadata(field+".metadata", details.GetMetadata())
	}
}

func (v *Validator) chatNames(field string, names []string) {
	v.count(field, len(names), MaxChatNames)
	for _, name := range names {
		v.Name(field, name)
		if name == "" {
			v.fail(field, "has an empty name")
		}
	}
}

// addPromptDetails gives the user messages among some turns their details, if there is one for each.
func addPromptDetails(turns []*Message, details []*pb.ImportDetails) {
	if len(details) == 0 {
		return
	}
	var prompts []*Message
	for _, in := range turns {
		if in.Role.IsPrompt() {
			prompts = append(prompts, in)
		}
	}
	if len(prompts) != len(details) {
		return
	}
	for i, in := range prompts {
		in.Details = details[i]
	}
}
