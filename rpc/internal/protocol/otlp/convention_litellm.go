package otlp

// liteLLM follows the GenAI conventions, and repeats the bodies of each call in a span below it.
var liteLLM = convention{
	isRepeat: func(s *span) bool {
		return s.name == "raw_gen_ai_request" && s.attributes["gen_ai.operation.name"] == nil
	},
}
