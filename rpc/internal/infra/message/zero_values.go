package message

// This file reads what json.Marshal makes of the replies of OpenAI's and Anthropic's Go SDKs. Their structs have the
// members of every variant, and omit no zero value.

import "strings"

// isZero reports whether a value is absent, or consists only of zero values.
func isZero(v any) bool {
	if o, ok := asObject(v); ok {
		for _, member := range o {
			if !isZero(member) {
				return false
			}
		}
		return true
	}
	if n, ok := number(v); ok {
		return n == 0
	}
	return v == nil || v == "" || v == false
}

// filled returns the first member that is an object with more than zero values, or nil.
func (o object) filled(keys ...string) object {
	for _, key := range keys {
		if inner := o.object(key); inner != nil && !isZero(o[key]) {
			return inner
		}
	}
	return nil
}

// isGoUnion recognizes an item of the Responses API, or a block of Anthropic, that has the members of other variants.
func isGoUnion(o object) bool {
	isItem := o["role"] == "" && o["server_label"] != nil
	isBlock := o["text"] == "" && o["signature"] == "" && o["tool_use_id"] != nil
	return isItem || isBlock && o["type"] != "text"
}

// withoutZeros returns the members of a union that the provider sent.
func withoutZeros(o object) map[string]any {
	sent := map[string]any{}
	for key, v := range o {
		inner, isObject := asObject(v)
		if isObject && key == "input" { // the model's own JSON
			sent[key] = v
			continue
		}
		if isObject {
			v = variantOf(inner)
		}
		if !isZero(v) {
			sent[key] = v
		}
	}
	return sent
}

// variantOf returns the value of a nested union. One that is not an object is under a name such as OfString.
func variantOf(o object) any {
	sent := withoutZeros(o)
	hasOnlyType := len(sent) == 1 && sent["type"] != nil
	for _, key := range o.names() {
		switch {
		case !strings.HasPrefix(key, "Of"):
		case hasOnlyType: // a constant, which is written even if the union is empty
			return nil
		case sent[key] != nil:
			return o[key]
		}
	}
	return sent
}
