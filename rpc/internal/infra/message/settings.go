package message

// This file decides which members of a request are kept as its settings. The lists have names in snake case.

import (
	"regexp"
	"slices"
	"strings"
)

var (
	listMembers = []string{"messages", "contents", "input"}
	// numericSettings and chatSettings are those of OpenAI chat and of compatible servers.
	numericSettings = strings.Fields(`temperature top_p top_k min_p top_a typical_p max_tokens max_completion_tokens min_tokens seed n
		frequency_penalty presence_penalty repetition_penalty repeat_penalty repeat_last_n length_penalty top_logprobs
		mirostat mirostat_tau mirostat_eta`)
	chatSettings = strings.Fields(`stop response_format tool_choice parallel_tool_calls reasoning_effort verbosity logit_bias logprobs
		modalities audio prediction web_search_options chat_template_kwargs enable_thinking grammar json_schema structured_outputs
		guided_json guided_choice guided_regex guided_grammar stop_token_ids ignore_eos add_generation_prompt continue_final_message`)
	// otherSettings are those of other APIs.
	otherSettings = strings.Fields(`max_output_tokens stop_sequences text reasoning thinking generation_config inference_config
		conversation cached_content output_config output_format function_call tool_config safety_settings truncation max_tool_calls
		context_management thinking_config response_mime_type response_schema response_json_schema candidate_count random_seed
		num_predict num_ctx format think`)
	keptSettings = slices.Concat(numericSettings, chatSettings, otherSettings)
	// settingGroups hold settings beside other members, which may be credentials.
	settingGroups = strings.Fields(`extra_body config options model_kwargs additional_model_request_fields`)
	// contentMembers are recorded apart from the settings.
	contentMembers = strings.Fields(`messages contents input prompt system instructions system_instruction tools functions
		previous_response_id previous_interaction_id`)
	// inertMembers do not shape an answer.
	inertMembers = strings.Fields(`model model_id model_name stream streaming stream_options user safety_identifier metadata store
		service_tier include background prompt_cache_key prompt_cache_retention prompt_cache_options cache_control anthropic_version
		keep_alive labels request_metadata timeout max_retries extra_query http_options base_url api_base _type`)
)

// maxOmitted bounds the names of the omitted members of a request.
const maxOmitted = 16

// memberName matches a name that is safe to store and to show without screening.
var memberName = regexp.MustCompile(`^[A-Za-z_][A-Za-z_.]{0,62}\d?$`)

// Parameters returns the settings of a request body, or nil, and the names of its other members that may shape an answer.
func Parameters(request map[string]any) (parameters map[string]any, omitted []string) {
	parameters = map[string]any{}
	var add func(o object, group string)
	add = func(o object, group string) {
		for name, value := range o {
			switch plain := snakeCase(name); {
			case value == nil, IsDropped(plain), slices.Contains(inertMembers, plain), group == "" && slices.Contains(contentMembers, plain):
			case slices.Contains(keptSettings, plain):
				if group != "" || parameters[name] == nil { // extra_body takes precedence in the providers' SDKs
					parameters[name] = value
				}
			case group == "" && slices.Contains(settingGroups, plain):
				add(o.object(name), name+".")
			case memberName.MatchString(group + name):
				omitted = append(omitted, group+name)
			default:
				omitted = append(omitted, "another member")
			}
		}
	}
	add(request, "")
	if Referenced(request) == "prompt" {
		parameters["prompt"] = request["prompt"]
	}
	if len(parameters) == 0 {
		parameters = nil
	}
	slices.Sort(omitted)
	return parameters, slices.Compact(omitted[:min(len(omitted), maxOmitted)])
}

// noteOmitted names the members of a part that the model sees and a Part does not keep.
func (m *Message) noteOmitted(part object) {
	note := func(name string, present bool) {
		if present && !slices.Contains(m.Omitted, name) {
			m.Omitted = append(m.Omitted, name)
		}
	}
	kind := part.text("type")
	note("document.context", kind == "document" && part.text("context") != "")
	isSigned := part.text("signature", "encrypted_content", "thoughtSignature", "thought_signature") != ""
	note(Signature, isSigned || kind == "redacted_thinking")
}

// Signature is the name in [Message.Omitted] of signed or encrypted reasoning, which only its provider can read.
const Signature = "reasoning.signature"
