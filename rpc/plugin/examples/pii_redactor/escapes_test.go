package piiredactor

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
)

func TestEscapesHideNothing(t *testing.T) {
	p := &redactor{settings{Kinds: kinds()}}
	for text, want := range map[string]string{
		`{'content': 'Card:\n4111 1111 1111 1111\nThanks'}`: `{'content': 'Card:\n[card]\nThanks'}`,
		`'4111\xa01111\xa01111\xa01111'`:                    `'[card]'`,
		`b'4111\xc2\xa01111\xc2\xa01111\xc2\xa01111'`:       `b'[card]'`,
		`["content='a\\n4111111111111111'"]`:                `["content='a\\n[card]'"]`,
		`data: {"to": "j\u00f6rg\u0040example.com"}`:        `data: {"to": "[mail]"}`,
		`{"a": "{\"b\": \"\\tDE89370400440532013000\\u00`:   `{"a": "{\"b\": \"\\t[iban]\\u00`,
		`\U0001f600\\\\\\\\n+49 171 2345678\`:               `\U0001f600\\\\\\\\n[phone]\`,
		`C:\new\4111111111111111\x\u12\xc2`:                 `C:\new\[card]\x\u12\xc2`,
		`\u4111111111111111 is no card\n`:                   `\u4111111111111111 is no card\n`,
	} {
		if got := record.Rewrite(p.masks, "content", text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
