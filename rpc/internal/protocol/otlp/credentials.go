package otlp

// This file removes the credentials that instrumentations copy from a client's settings into a span. It does not look
// into messages, tool arguments or documents: those are the users' text, which plugins mask.

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Names are compared by their end, in lower case and without separators.
var (
	credentialNames = []string{
		"authorization", "cookie", "cookies", "apikey", "password", "secret", "secretkey", "accesskey", "privatekey",
		"subscriptionkey", "virtualkey", "accesstoken", "refreshtoken", "authtoken", "sessiontoken", "securitytoken",
		"apitoken", "bearertoken", "azureadtoken", "credentials",
	}
	// credentialHeaders are credentials only among headers. Elsewhere a token is a piece of text.
	credentialHeaders = []string{"token", "auth"}
	// settingsNames are those of the objects that hold settings.
	settingsNames = []string{
		"headers", "header", "invocationparameters", "modelparameters", "metadata", "associationproperties", "kwargs",
		"params", "options", "config", "configurable", "extrabody", "extraquery", "credentials",
	}
)

var (
	urlKeys = []string{"url.full", "url.query", "http.url", "http.target", "gen_ai.openai.api_base", "llm.openai.api_base"}
	// urlCredential matches the user of a URL, or a query parameter with a credential.
	urlCredential = regexp.MustCompile(`(?i)(://)[^/?#@]+@|((?:^|[?&])(?:[\w-]*(?:key|token|secret|password|signature|credential)|sig)=)[^&#]+`)
	// quotedMember matches a member with a string, in JSON that is cut off or in Python's form of a dictionary.
	quotedMember = regexp.MustCompile(`(['"]([\w.-]+)['"]\s*:\s*\[?['"])([^'"]+)`)
	maskedValue  = regexp.MustCompile(`(?i)^(none|\*+|\W*_*redacted_*\W*|\[scrubbed due to .*)?$`)
)

// endsWith reports whether a name has one of the endings. It runs for every attribute, so it does not allocate.
func endsWith(name string, endings ...string) bool {
	var buffer [24]byte
	at := len(buffer)
	for i := len(name) - 1; i >= 0 && at > 0; i-- {
		if c := name[i]; c != '-' && c != '_' && c != '.' {
			at--
			buffer[at] = c | 0x20
		}
	}
	for _, ending := range endings {
		if start := len(buffer) - len(ending); start >= at && string(buffer[start:]) == ending {
			return true
		}
	}
	return false
}

func isCredential(name string, inHeaders bool) bool {
	if endsWith(name, credentialNames...) {
		return !endsWith(name, "userapikey") // LiteLLM's digest of the caller's key
	}
	return endsWith(name, credentialHeaders...) && (inHeaders || strings.Contains(name, "header"))
}

// hasSecret reports whether a value has a string that its sender did not mask.
func hasSecret(v any) bool {
	text, isText := v.(string)
	return isText && !maskedValue.MatchString(text) || slices.ContainsFunc(asList(v), hasSecret)
}

// dropCredentials removes the credentials from the attributes of a span, an event or a link, and returns the attributes.
// isCall says that they may hold a raw request.
func (s *span) dropCredentials(a object, isCall bool) object {
	var changed []string
	body := s.value(rawRequest)
	for key, v := range a {
		dropped := false
		text, isText := v.(string)
		if isText && slices.Contains(urlKeys, key) {
			a[key] = urlCredential.ReplaceAllString(text, "$1$2")
			dropped = a[key] != text
		} else {
			var clean any
			clean, dropped = dropCredential(a, key, false, isCall && mayBeRawRequest(key, text))
			isBody := isText && body == text
			if isBody && clean != nil && s.bodies == nil { // the call is read next
				s.bodies = map[string]any{a.text(key): clean}
			}
		}
		if dropped {
			changed = append(changed, key)
		}
	}
	slices.Sort(changed)
	for _, key := range changed {
		s.warn(credential, "a credential in %.100s was not stored; keep it out of the span", key)
	}
	return a
}

// mayBeRawRequest reports whether an attribute of a call may hold the request as it was sent to the provider.
func mayBeRawRequest(key, text string) bool {
	return slices.Contains(keysOf[rawRequest], key) || looksLikeJSON(text) && !isCarrier(key)
}

// dropCredential removes a member that is a credential, or the credentials in one that holds settings, and reports
// whether it did. clean is the member's value if that had to be decoded.
func dropCredential(o object, name string, inHeaders, isRequest bool) (clean any, dropped bool) {
	v := o[name]
	if isCredential(name, inHeaders) && hasSecret(v) {
		delete(o, name)
		return nil, true
	}
	if !isRequest && !endsWith(name, settingsNames...) {
		return nil, false
	}
	inHeaders = endsWith(name, "headers", "header")
	text, isText := v.(string)
	if isText && !namesCredential(text) {
		return nil, false
	}
	v = decoded(v)
	if _, stillText := v.(string); stillText {
		if !isRequest || looksLikeJSON(text) { // any other request is a prompt
			o[name] = blankCredentials(text, inHeaders)
		}
		return nil, o[name] != text
	}
	members := asObject(v)
	for _, member := range slices.Collect(maps.Keys(members)) {
		_, droppedMember := dropCredential(members, member, inHeaders, false)
		dropped = dropped || droppedMember
	}
	if dropped && isText {
		o[name] = message.JSONText(v)
	}
	return v, dropped
}

// namesCredential reports whether a text has a quoted member that may be a credential, without decoding it.
func namesCredential(text string) bool {
	for {
		before, after, found := strings.Cut(text, ":")
		if !found {
			return false
		}
		name := strings.TrimRight(before, `"'\ `)
		if len(name) < len(before) && isCredential(name, true) {
			return true
		}
		text = after
	}
}

// blankCredentials empties the credentials in a text that cannot be decoded.
func blankCredentials(text string, inHeaders bool) string {
	return quotedMember.ReplaceAllStringFunc(text, func(member string) string {
		parts := quotedMember.FindStringSubmatch(member)
		if isCredential(parts[2], inHeaders) && hasSecret(parts[3]) {
			return parts[1]
		}
		return member
	})
}
