package otlp

// This file removes the credentials that instrumentations copy from a client's settings into a span. A credential that
// is an attribute, or a member of settings, is dropped before the call is read. All others are masked in the stored
// span. In the stored call they are masked later, because digests cover them. Messages, tool arguments and documents
// are the users' text, which plugins mask.

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// settingsNames end the names of the objects that hold settings. They are in lower case and without separators.
var settingsNames = []string{
	"headers", "header", "invocationparameters", "modelparameters", "metadata", "associationproperties", "kwargs",
	"params", "options", "config", "configurable", "extrabody", "extraquery", "credentials",
}

var (
	urlKeys = []string{"url.full", "url.query", "http.url", "http.target", "gen_ai.openai.api_base", "llm.openai.api_base"}
	// quotedMember matches a member with a string, in JSON that is cut off or in Python's form of a dictionary.
	quotedMember = regexp.MustCompile(`(['"]([\w.-]+)['"]\s*:\s*\[?['"])([^'"]+)`)
	// quotedPair matches a name and a value as a list or a tuple, in such a text.
	quotedPair = regexp.MustCompile(`([\[(]b?['"]([\w.-]+)['"],\s*b?['"])([^'"]+)`)
)

// settingPrefixes begin the attributes that each hold one member of a request.
var settingPrefixes = []string{"gen_ai.request.", "ai.request.", "ai.settings.", "llm."}

func endsWith(name string, endings ...string) bool { return message.NameEndsWith(name, endings...) }

func isCredential(name string, inHeaders bool) bool {
	isRPCMetadata := strings.HasPrefix(name, "rpc.") && strings.Contains(name, ".metadata.")
	if inHeaders || isRPCMetadata || strings.Contains(name, "header") {
		return message.IsCredentialHeader(name)
	}
	return message.IsCredential(name)
}

// keyHeaders returns the headers among the span's attributes that are credentials only because their names end in "key".
// A tenant's alias may name one, such as x-session-key.
func (s *span) keyHeaders() object {
	if s.aliases.own == nil {
		return nil
	}
	headers := object{}
	for name, v := range s.attributes {
		if endsWith(name, "key") && isCredential(name, false) && !message.IsCredential(name) {
			headers[name] = v
		}
	}
	return headers
}

// hasSecret reports whether a value has a string that its sender did not mask.
func hasSecret(v any) bool {
	text, isText := v.(string)
	return isText && !message.IsHidden(text) || slices.ContainsFunc(asList(v), hasSecret)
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
			a[key] = message.WithoutURLCredentials(text)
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
	s.warnOfCredentials(changed...)
	return a
}

func (s *span) warnOfCredentials(keys ...string) {
	slices.Sort(keys)
	for _, key := range keys {
		s.warn(credential, "a credential in %.100s was not stored; keep it out of the span", key)
	}
}

// maskErrorInOutput masks the credentials in an output that repeats the span's error.
func (s *span) maskErrorInOutput() {
	if !s.failed {
		return
	}
	failure := cmp.Or(s.status, s.attributes.text("langfuse.observation.status_message"))
	for _, key := range slices.Concat(outputKeys, keysOf[rawReply]) {
		text, isText := s.attributes[key].(string)
		if !isText {
			continue
		}
		if masked := message.MaskError(text); failure != "" && strings.Contains(masked, failure) {
			s.attributes[key] = masked
		} else if asObject(decoded(text))["error"] != nil {
			s.attributes[key] = message.MaskCredentials(text, message.InData)
		}
	}
}

// checkTools warns of the credentials that the recording of a call will mask in its hosted tools.
func (s *span) checkTools(tools []any) {
	hasCredential := func(tool any) bool {
		if definesFunction(asObject(tool)) {
			return false
		}
		text := message.JSONText(tool)
		return message.MaskCredentials(text, message.InTools) != text
	}
	if slices.ContainsFunc(tools, hasCredential) {
		s.warnOfCredentials("a tool definition")
	}
}

// maskCredentials masks the credentials in the attributes that a span of a kind keeps, and in those of its events and links.
func (s *span) maskCredentials(a object, keptKind string) {
	var changed []string
	for key, v := range a {
		if key == eventsKey || key == linksKey {
			for _, item := range asList(v) {
				s.maskCredentials(asObject(asObject(item)["attributes"]), keptKind)
			}
			continue
		}
		text, isText := v.(string)
		isPlain := isScalar(v) || isText && !looksLikeJSON(text)
		if isPlain && (!isText || !isSetting(key)) {
			continue
		}
		text = message.JSONText(v)
		masked := message.MaskCredentials(text, placeOf(key, keptKind))
		if masked == text {
			continue
		}
		a[key] = masked
		if !isText {
			a[key] = decoded(masked)
		}
		changed = append(changed, key)
	}
	s.warnOfCredentials(changed...)
}

// isSetting reports whether an attribute holds one member of a request, or one of its headers.
func isSetting(key string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
	return slices.ContainsFunc(settingPrefixes, hasPrefix) || message.IsCustomCredentialHeader(key)
}

// placeOf returns where the value of an attribute stood in a request.
func placeOf(key, keptKind string) message.Place {
	isBody := slices.Contains(bodyKeys, key) || slices.Contains(inputKeys, key) || slices.Contains(outputKeys, key)
	switch {
	case isBody && (keptKind == "tool" || keptKind == "retriever"):
		return message.InContent
	case slices.Contains(keysOf[rawRequest], key) && slices.Contains([]string{"llm", "embedding", "reranker"}, keptKind):
		return message.InSettings
	case isBody:
		return message.InData
	case strings.HasPrefix(key, "llm.request.functions."):
		return message.InTools.Below(key)
	case strings.Contains(key, "header") && !strings.Contains(key, "tools"): // dropCredentials has judged each by its name
		return message.InContent
	case isSetting(key):
		return message.InSettings.Below(key)
	}
	return message.InData.Below(key)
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
	inHeaders = endsWith(name, "headers", "header") || strings.HasPrefix(name, "rpc.")
	text, isText := v.(string)
	if isText && !inHeaders && !namesCredential(text) {
		return nil, false
	}
	v = decoded(v)
	if _, stillText := v.(string); stillText {
		if !isRequest || looksLikeJSON(text) { // any other request is a prompt
			o[name] = blankCredentials(text, quotedMember, inHeaders)
		}
		if inHeaders {
			o[name] = blankCredentials(o.text(name), quotedPair, true)
		}
		return nil, o[name] != text
	}
	if inHeaders && slices.ContainsFunc(asList(v), isCredentialEntry) {
		v = slices.DeleteFunc(slices.Clone(asList(v)), isCredentialEntry)
		o[name] = v
		dropped = true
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

// isCredentialEntry reports whether an entry of a list of headers is a credential. An entry is "Name: value",
// [name, value], or an object with a name and a value.
func isCredentialEntry(entry any) bool {
	if line, isLine := entry.(string); isLine {
		name, value, _ := strings.Cut(line, ":")
		entry = []any{name, strings.TrimSpace(value)}
	} else if o := asObject(entry); o != nil {
		entry = []any{o.value("name", "key"), o.value("value", "values")}
	}
	pair := asList(entry)
	return len(pair) == 2 && isCredential(message.JSONText(pair[0]), true) && hasSecret(pair[1])
}

// namesCredential reports whether a text has a quoted member that may be a credential or a list of headers, without
// decoding it.
func namesCredential(text string) bool {
	for {
		before, after, found := strings.Cut(text, ":")
		if !found {
			return false
		}
		name := strings.TrimRight(before, `"'\ `)
		isHeaderList := endsWith(name, "headers") && strings.HasPrefix(strings.TrimLeft(after, " "), "[")
		if len(name) < len(before) && (isHeaderList || isCredential(name, true)) {
			return true
		}
		text = after
	}
}

// blankCredentials empties the credentials in a text that cannot be decoded.
func blankCredentials(text string, pattern *regexp.Regexp, inHeaders bool) string {
	return pattern.ReplaceAllStringFunc(text, func(member string) string {
		parts := pattern.FindStringSubmatch(member)
		if isCredential(parts[2], inHeaders) && hasSecret(parts[3]) {
			return parts[1]
		}
		return member
	})
}
