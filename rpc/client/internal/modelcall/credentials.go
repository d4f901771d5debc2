package modelcall

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
)

// minCredentialBytes excludes placeholders such as "none", which are also ordinary words.
const minCredentialBytes = 8

var (
	// credentialMembers let a provider call a hosted tool, such as an MCP server.
	credentialMembers = []string{"authorization", "authorization_token", "headers", "domain_secrets", "api_key", "apiKey", "apiAuth", "authConfig"}
	// schemaMembers have the application's own names, which may be the same.
	schemaMembers = []string{"parameters", "input_schema", "output_schema", "input_examples", "functionDeclarations", "function_declarations"}
)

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
			text = strings.ReplaceAll(text, withoutScheme, "[credential]")
		}
	}
	return text
}

// withoutToolCredentials returns the text of a request without the credentials of its hosted tools.
func withoutToolCredentials(sent []byte, request object) ([]byte, error) {
	if !deleteCredentials([]any{request["tools"], request["mcp_servers"]}) {
		return sent, nil
	}
	return json.Marshal(request)
}

func deleteCredentials(v any) (found bool) {
	for _, item := range member[[]any](v) {
		found = deleteCredentials(item) || found
	}
	o := member[object](v)
	for name, value := range o {
		if slices.Contains(credentialMembers, name) {
			delete(o, name)
			found = true
		} else if !slices.Contains(schemaMembers, name) {
			found = deleteCredentials(value) || found
		}
	}
	return found
}
