package request

import "testing"

func TestAnEndingHasOneOutcome(t *testing.T) {
	sent := func(kind, message string) Ending { return Ending{IsError: true, Type: kind, Message: message} }
	for want, endings := range map[string][]Ending{
		"succeeded": {
			{}, {Message: "slow, close to the timeout"}, sent("langgraph.errors.ParentCommand", ""),
			{Raised: true, IsCall: true, Type: "APITimeoutError"}, {Raised: true, LacksResult: true, Type: "KeyError"},
		},
		"failed": {
			sent("", ""), sent("ValueError", "GraphInterrupt(x)"), sent("", "no handler for GraphInterrupt"),
			sent("", "Command: not found"), sent("", "Interrupt"), sent("", "Transaction was aborted"),
			sent("AbortError", "The operation was aborted due to timeout"), sent("", "context deadline exceeded"),
			sent("System.Threading.Tasks.TaskCanceledException", "canceled due to the configured HttpClient.Timeout of 100 seconds"),
			{Raised: true, IsCall: true, LacksResult: true, Type: "KeyError"}, {Raised: true, LacksResult: true, Type: "TimeoutError"},
			sent("openai.InternalServerError", "upstream: context canceled"), sent("", "500 Internal Server Error: context canceled"),
			{IsError: true, Message: "overloaded", FinishReason: "abandoned"},
		},
		"paused": {
			sent("pydantic_ai.exceptions.ApprovalRequired", ""), sent("", "GraphInterrupt: Retry after the timeout?"),
			{Message: "(Interrupt(value='Refund?'),)"},
		},
		"abandoned": {
			sent("", "asyncio.exceptions.CancelledError"), sent("GeneratorExit", ""), sent("20", "This operation was aborted"),
			sent("Error", "Request was aborted."), sent("*url.Error", `Post "http://model/v1": context canceled`),
			sent("*status.Error", "rpc error: code = Canceled desc = context canceled"),
			sent("*fmt.wrapError", `Post "https://model:443/v1": context canceled`),
			sent("Exception", "CancelledError()Traceback (most recent call last): timeouts.py"), {FinishReason: "abandoned"},
		},
	} {
		for _, e := range endings {
			if got := e.Outcome(); got != want {
				t.Errorf("%+v: got %s, want %s", e, got, want)
			}
		}
	}
}

func TestANameInACodingErrorStatesNoTimeout(t *testing.T) {
	for e, want := range map[Ending]bool{
		{Type: "KeyError", Message: "'timeout'"}:                      false,
		{Message: "TypeError: unexpected keyword argument 'timeout'"}: false,
		{Type: "RuntimeError", Message: "the agent timed out"}:        true,
		{Type: "TimeoutError"}:                                        true,
	} {
		if got := e.StatesTimeout(); got != want {
			t.Errorf("%+v: got %t, want %t", e, got, want)
		}
	}
}
