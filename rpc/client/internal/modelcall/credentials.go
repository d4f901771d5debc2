package modelcall

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// minCredentialBytes excludes placeholders such as "none", which are also ordinary words.
const minCredentialBytes = 8

// credentialsOf returns the credentials in the URL and the headers of a request.
func credentialsOf(req *http.Request) []string {
	credentials := req.URL.Query()["key"]
	for name, values := range req.Header {
		name = strings.ToLower(name)
		if strings.Contains(name, "auth") || strings.HasSuffix(name, "key") || strings.HasSuffix(name, "token") {
			credentials = append(credentials, values...)
		}
	}
	return credentials
}

// redact replaces the credentials that an error quotes.
func redact(text string, credentials []string) string {
	for _, credential := range credentials {
		withoutScheme := credential[strings.LastIndexByte(credential, ' ')+1:]
		if len(withoutScheme) >= minCredentialBytes {
			text = strings.ReplaceAll(text, withoutScheme, message.MaskedCredential)
		}
	}
	return text
}

// withoutToolCredentials returns the text of a request without the credentials of its hosted tools. Those in its input are
// left to the server, which recognizes a resent message by its text.
func withoutToolCredentials(sent []byte, request object) ([]byte, error) {
	if !removeCredentials([]any{request["tools"], request["mcp_servers"]}, message.InTools) {
		return sent, nil
	}
	return json.Marshal(request)
}

// removeCredentials drops or masks the credentials in a decoded value, and reports whether it had any.
func removeCredentials(v any, at message.Place) (found bool) {
	for _, item := range member[[]any](v) {
		found = removeCredentials(item, at) || found
	}
	o := member[object](v)
	for name, value := range o {
		below := at.Below(name)
		text, isText := value.(string)
		switch {
		case message.IsDropped(name):
			delete(o, name)
			found = true
		case below == message.InContent:
		case isText:
			o[name] = message.MaskCredentials(text, below)
			found = found || o[name] != text
		default:
			found = removeCredentials(value, below) || found
		}
	}
	return found
}
