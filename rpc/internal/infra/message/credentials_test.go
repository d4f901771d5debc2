package message

import (
	"encoding/json"
	"strings"
	"testing"
)

// wantMasked requires that each SECRET of a text is masked, and that no other byte changes.
func wantMasked(t *testing.T, text string, at Place) {
	t.Helper()
	want := strings.ReplaceAll(text, "SECRET", MaskedCredential)
	if got := MaskCredentials(text, at); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if again := MaskCredentials(want, at); again != want {
		t.Errorf("masked twice: %s", again)
	}
}

func TestNamesOfCredentials(t *testing.T) {
	for name := range strings.FieldsSeq(`api_key apiKey x-api-key openai_api_key authorization authorization_token token hf_token
		azure_ad_token azure_password client_secret vertex_credentials aws_access_key_id aws_secret_access_key aws_session_token
		aws_web_identity_token s3_secret_access_key apiKeyString accessToken refresh_token secret_value connection_string
		Ocp-Apim-Subscription-Key cookie`) {
		wantMasked(t, `{"`+name+`":"SECRET"}`, InSettings)
		wantMasked(t, `[{"`+name+`":"SECRET"}]`, InTools)
		wantMasked(t, `{"`+name+`":"kept"}`, InData)
		wantMasked(t, `{"`+name+`":"kept","type":"additional_tools"}`, InContent)
	}
}

func TestOrdinaryNamesStay(t *testing.T) {
	for name := range strings.FieldsSeq(`max_tokens max_output_tokens budget_tokens tokens token_type stop_token eos_token page_token
		continuation_token prompt_cache_key session_key idempotency_key routing_key key keywords user_api_key user_api_key_alias
		user_api_key_hash user_api_key_user_id api_key_id credential_id secret_name litellm_credential_name author authority user
		safety_identifier aws_region_name client_id tenant_id api_version api_base server_label signature environment env auth`) {
		wantMasked(t, `{"`+name+`":"kept"}`, InSettings)
	}
}

func TestHeadersThatAGatewayCopiesIntoMetadata(t *testing.T) {
	const headers = `{"x-api-key":"SECRET","Authorization":"SECRET","x-shop-token":"SECRET","host":"h.test","x-trace-id":"7"}`
	wantMasked(t, `{"metadata":{"headers":`+headers+`,"api_key":"kept"}}`, InSettings)
	wantMasked(t, `{"litellm_metadata":{"requester_custom_headers":`+headers+`}}`, InSettings)
	wantMasked(t, `{"litellm_params":{"metadata":{"headers":`+headers+`}}}`, InData)
	wantMasked(t, `{"metadata":{"order":{"headers":{"token":"kept"}}}}`, InSettings)
}

func TestCredentialsOfTools(t *testing.T) {
	for _, tool := range []string{
		`{"type":"mcp","server_url":"https://h.test/mcp?v=2&api_key=SECRET#a","authorization":"SECRET","headers":{"X-Pass":"SECRET"}}`,
		`{"type":"mcp","url":"https://SECRET@h.test/a@b","authorization":null,"headers":{"Accept":"*/*","X":""}}`,
		`{"type":"shell","environment":{"network_policy":{"domain_secrets":[{"domain":"h.test","name":"PASS","value":"SECRET"}]}}}`,
		`{"mcpServers":[{"name":"shop","streamableHttpTransport":{"url":"https://h.test","headers":{"X":"SECRET"}}}]}`,
		`{"retrieval":{"externalApi":{"apiAuth":{"apiKeyConfig":{"apiKeyString":"SECRET"}},"endpoint":"https://h.test"}}}`,
		`{"googleMaps":{"authConfig":{"authType":"OAUTH","oauthConfig":{"accessToken":"SECRET"}}}}`,
		`{"type":"provider","id":"openai.mcp","args":{"serverUrl":"https://h.test?token=SECRET","authorization":"SECRET"}}`,
		`"{\"type\":\"mcp\",\"authorization\":\"SECRET\",\"server_label\":\"a\\\"b\"}"`,
		`{"function":{"name":"f","description":"{\"password\":\"x\"}","parameters":{"api_key":"string","headers":{"type":"object"}}}}`,
		`{"name":"f","input_schema":{"properties":{"password":{"default":"x"}}},"input_examples":[{"password":"x"}]}`,
		`{"functionDeclarations":[{"name":"f","response":{"example":{"secret":"x"}}}]}`,
	} {
		wantMasked(t, "["+tool+"]", InTools)
		wantMasked(t, `{"tools": [`+tool+`]}`, InSettings)
		wantMasked(t, `{"kwargs":{"tools":[`+tool+`]}}`, InData)
		wantMasked(t, `{"tools":[`+tool+`],"type":"tool_search_output"}`, InContent)
		wantMasked(t, `{"input":[{"type":"additional_tools","tools":[`+tool+`]},{"arguments":{"tools":[{"secret":"x"}]}}]}`, InSettings)
	}
}

func TestCredentialsOfSettings(t *testing.T) {
	for _, text := range []string{
		`{"data_sources":[{"parameters":{"index_name":"i","authentication":{"type":"api_key","key":"SECRET"}}}]}`,
		`{"config":{"http_options":{"headers":{"X":"SECRET"},"base_url":"https://h.test?key=SECRET"}}}`,
		`{"environment":{"network":{"allowlist":[{"domain":"h.test","transform":[{"X":"SECRET"}]}]}}}`,
		`{"vertex_credentials":{"type":"service_account","private_key":"SECRET"},"n":1}`,
		`{"metadata":{"password":"x","headers":{"a":"b"}},"prompt":{"id":"p","variables":{"api_key":"x"}}}`,
		`{"response_format":{"secret":"x"},"text":{"format":{"secret":"x"}},"logit_bias":{"password":-100}}`,
		`{"messages":[{"content":[{"image_url":{"url":"https://h.test?sig=x"}},{"input":{"password":"x"}}]}]}`,
		`{"response_headers":{"x-request-id":"x"},"api_key":"***","password":"<redacted>"}`,
		`{"Response Headers":{"x-request-id":"x","Set-Cookie":"SECRET"},"response_headers":{"x-session-token":"SECRET"}}`,
		`{'mcp_servers': [{'name': "Ada's", 'authorization_token': 'SECRET'}]}`,
		`{"tools":[{"authorization":"SECRET`,
	} {
		wantMasked(t, text, InSettings)
	}
	const escaped = `{"url":"https://h.test?a=1\u0026key=b\/c","api_key":"{a\"b"}`
	if got := MaskCredentials(escaped, InSettings); got != `{"url":"https://h.test?a=1&key=[credential]","api_key":"[credential]"}` {
		t.Errorf("got %s", got)
	}
}

func FuzzMaskingKeepsJSONValid(f *testing.F) {
	f.Add(`{"tools":["{\"headers\":{\"a\":\"b\\\\\"}}"],"url":"h?key=\\"}`)
	f.Add(`]]}{"tools":{"secret":'a\`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, at := range []Place{InData, InSettings, InTools, InContent} {
			if masked := MaskCredentials(text, at); json.Valid([]byte(text)) && !json.Valid([]byte(masked)) {
				t.Errorf("%s became %s", text, masked)
			}
		}
	})
}

func TestAnItemThatAddsToolsIsAPart(t *testing.T) {
	for role, want := range map[string]Role{"developer": Developer, "user": User, "critic": Developer} {
		item := `{"role":"` + role + `","tools":[{"name":"f"}],"type":"additional_tools"}`
		got, err := Parse(json.RawMessage(item), User)
		if err != nil || got[0].Role != want || got[0].Parts[0] != (Part{Kind: Other, Text: item}) {
			t.Errorf("%s: %+v, %v", role, got, err)
		}
	}
}

func BenchmarkMaskCredentials(b *testing.B) {
	const tool = `{"function":{"description":"Finds the orders of a customer, newest first.","name":"find_orders","parameters":` +
		`{"properties":{"customer":{"description":"The customer's id.","type":"string"}},"type":"object"}},"type":"function"}`
	tools := "[" + strings.Repeat(tool+",", 19) + tool + "]"
	b.SetBytes(int64(len(tools)))
	for b.Loop() {
		MaskCredentials(tools, InTools)
	}
}

func TestCredentialsUnderOrdinaryNames(t *testing.T) {
	wantMasked(t, `{"dataSources":[{"parameters":{"indexName":"kept","key":"SECRET"}}],"filters":{"key":"kept"}}`, InSettings)
	wantMasked(t, `{"webhook_config":{"uris":["https://h.test/?token=SECRET"]}}`, InSettings)
	wantMasked(t, `[{"server_url":"https://h.test/mcp?code=DE"}]`, InTools)
	const want = `[{"server_url":"https://h.test/mcp?code=[credential]&v=2"}]`
	if got := MaskCredentials(`[{"server_url":"https://h.test/mcp?code=dummy-key-of-a-function==&v=2"}]`, InTools); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAnErrorLosesTheKeysThatItQuotes(t *testing.T) {
	const random, hex = "Zq8xT2mB7kLp0VwR5nYc3HdG9sJf4AeU", "0a1b2c3d4e5f60718293a4b5c6d7e8f9"
	for text, key := range map[string]string{
		`Incorrect API key provided: KEY. You can find yours at https://h.test/keys`: "dummy-key-01",
		`Illegal header value b'Bearer KEY\n'`:                                       "dummy-key-01",
		`Received API Key = KEY, model=gpt-4o-mini`:                                  "dummy_key_of_a_proxy",
		`{"headers": "{\"x-api-key\": \"KEY\"}", "max_tokens": 123456789}`:           "dummy-key-01",
		`{'Authorization': 'Basic KEY'}`:                                             "ZHVtbXk6a2V5MDE=",
		`The subscription key you sent KEY is invalid`:                               hex,
		`{"message": "rejected\nKEY"}`:                                               "sk-" + hex,
		`KEY is suspended`:                                                           "anyprefix_" + random,
		`cannot decode "KEY".`:                                                       "eyJhbGciOiJub25lIn0." + random + "." + random,
		`Consumer 'KEY' has been suspended`:                                          random,
	} {
		if got, want := MaskError(strings.ReplaceAll(text, "KEY", key)), strings.ReplaceAll(text, "KEY", MaskedCredential); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	for _, text := range []string{
		`Incorrect API key provided: sk-proj-ab12************wxyz. Invalid API key for gpt-4o-mini-2024-07-18`,
		`Missing API key: OPENAI_API_KEY. Invalid password: required`,
		`Rate limit in organization org-` + random[:24] + ` on tokens per min; request req_` + hex + `, chatcmpl-` + random[:29],
		`meta-llama/Meta-Llama-3-70B-Instruct-Turbo-Free raised OpenAIChatCompletionsModelV2ResponseError`,
		`KeyError: 'order_12345678'; Key (id)=(550e8400-e29b-41d4-a716-446655440000) exists; trace ` + hex,
	} {
		if got := MaskError(text); got != text {
			t.Errorf("got  %s\nwant %s", got, text)
		}
	}
}

func TestAnErrorLosesTheCredentialsOfTheURLsThatItQuotes(t *testing.T) {
	for _, text := range []string{
		`Client error '429 Too Many Requests' for url 'https://h.test/m:generate?key=SECRET' and more`,
		`Max retries exceeded with url: /v1/m?alt=sse&api_key=SECRET (Caused by a timeout)`,
		`Post "https://SECRET@h.test/v1?sig=SECRET&v=2": EOF`,
		"[Errno 1] https://h.test?token=SECRET, then (https://h.test?a=1,2&key=SECRET).\nWhy? key=kept",
		`{"error":{"url":"https:\/\/h.test\/?a=1\u0026key=SECRET\u0026b=2","at":"<a href=/x?a=1&amp;key=SECRET>"}}`,
		`write to ada@example.com, or see https://h.test/docs?page=2`,
	} {
		want := strings.ReplaceAll(text, "SECRET", MaskedCredential)
		if got := MaskError(text); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		wantMasked(t, text, InData.Below("error.message"))
	}
	wantMasked(t, `{"link":"https://h.test?key=kept","error":{"message":"https://h.test?key=SECRET","tools":[{"api_key":"SECRET"}]}}`, InData)
}
