package message

// This file says where requests have credentials. Names are compared in lower case and without separators.

import (
	"slices"
	"strings"
)

// A Place is where a value stands, which decides what is a credential in it.
type Place uint8

const (
	// InData is an application's own data. Only tool definitions and known groups of settings in it have credentials.
	InData Place = iota
	// InSettings is a request, or a part of its settings.
	InSettings
	// InTools is a tool definition, or a list of them.
	InTools
	// InContent is messages, arguments, results and schemas. Only the items of [toolItems] in it have credentials.
	InContent
	// inDataSource is one of Azure's data sources, where a member named key is a credential.
	inDataSource
	inURL
	inCredential
	// inMetadata is the metadata of a request, into which a gateway copies the request's headers.
	inMetadata
	// inCopiedHeaders is such a copy, or the headers of a reply. Only the headers with the name of a credential are masked.
	inCopiedHeaders
	// inError is an error in an application's own data. It may quote credentials.
	inError
)

var (
	// credentialEndings end the names that are credentials among the attributes of a span too.
	credentialEndings = strings.Fields(`authorization cookie cookies apikey password secret secretkey accesskey privatekey
		subscriptionkey virtualkey accesstoken refreshtoken authtoken sessiontoken securitytoken apitoken bearertoken
		azureadtoken credentials`)
	// ordinaryEndings are those of credentialEndings that are also words with another meaning.
	ordinaryEndings = strings.Fields(`authorization cookie cookies secret credentials`)
	// settingEndings end those that are credentials only in settings and tools, or hold nothing else there.
	settingEndings = strings.Fields(`authorizationtoken identitytoken hftoken apikeystring accesskeyid embeddingkey secretvalue
		connectionstring authentication authconfig apiauth secrets headers`)
	// headerEndings end those that are credentials only among headers.
	headerEndings = strings.Fields(`token auth key`)
	// droppedMembers are left out of a request and, by the Go transport, of its tools, where all others are masked.
	droppedMembers = strings.Fields(`authorization authorization_token api_key apiKey apiAuth authConfig domain_secrets
		headers extra_headers request_headers`)

	// errorEndings end the names of an error, or of the object that describes one.
	errorEndings = strings.Fields(`error errors errormessage exception exceptionmessage stacktrace traceback statusmessage
		statusdescription`)

	// toolItems are the types of the input items that define tools.
	toolItems = []string{"tool_search_output", "additional_tools"}
	// groupEndings end the names of tool definitions and of settings wherever they stand.
	groupEndings = [...][]string{
		InTools: strings.Fields(`tools tooldefinitions tooljsonschema mcpservers`),
		InSettings: strings.Fields(`invocationparameters invocationparams modelparameters modelkwargs modelargs litellmparams llmconfig
			generateconfig httpoptions extrabody`),
		inDataSource: strings.Fields(`datasources`),
		inCredential: strings.Fields(`extraheaders defaultheaders`),
	}

	// contentNames hold users' text, or names that the application chose. So does a name that ends in "schema".
	contentNames = setOf(`messages inputmessages outputmessages message contents content parts input output prompt prompts
		system instructions systeminstruction choices candidates arguments toolcalls functioncall variables prediction imageurl
		description properties $defs responseformat format guidedjson structuredoutputs
		chattemplatekwargs`)
	// schemaNames are content too in a tool definition.
	schemaNames = setOf(`parameters parameterdefinitions inputs inputexamples functiondeclarations`)
	// dataNames hold what an application or a log added.
	dataNames = setOf(`labels tags args response additionalheaders`)
	urlNames  = setOf(`url uris serverurl baseurl apibase openaiapibase endpoint azureendpoint`)
	// toolSecretNames hold only credentials in a tool definition, and are ordinary names elsewhere.
	toolSecretNames = setOf(`auth env transform`)
	// labelNames describe a credential, or are headers that never have one.
	labelNames = setOf(`type name domain authtype httpelementlocation contenttype accept useragent anthropicbeta anthropicversion`)
)

func setOf(names string) map[string]bool {
	set := map[string]bool{}
	for name := range strings.FieldsSeq(names) {
		set[name] = true
	}
	return set
}

// A plainName is the end of a name, in lower case and without separators. Making one does not allocate.
type plainName []byte

func plainNameOf(name string, buffer *[24]byte) plainName {
	at := len(buffer)
	for i := len(name) - 1; i >= 0 && at > 0; i-- {
		switch c := name[i]; c {
		case '-', '_', '.', ' ':
		default:
			at--
			buffer[at] = c | 0x20
		}
	}
	return buffer[at:]
}

func (n plainName) endsWith(endings ...string) bool {
	for _, ending := range endings {
		if start := len(n) - len(ending); start >= 0 && string(n[start:]) == ending {
			return true
		}
	}
	return false
}

// NameEndsWith reports whether a name has one of the endings, which are in lower case and without separators.
func NameEndsWith(name string, endings ...string) bool {
	return plainNameOf(name, &[24]byte{}).endsWith(endings...)
}

// IsCredential reports whether a name is that of a credential wherever a library has copied it to.
func IsCredential(name string) bool { return plainNameOf(name, &[24]byte{}).isCredential() }

func (n plainName) isCredential() bool {
	return n.endsWith(credentialEndings...) && !n.endsWith("userapikey") // LiteLLM's digest of the caller's key
}

// IsCredentialInData is IsCredential for an application's own data, where a name such as favorite_cookie or
// prior_authorization is ordinary.
func IsCredentialInData(name string) bool {
	n := plainNameOf(name, &[24]byte{})
	mayBeOrdinary := n.endsWith(ordinaryEndings...) && string(n) != "authorization"
	return n.isCredential() && !mayBeOrdinary
}

// IsCredentialHeader reports whether the name of a header is that of a credential. Elsewhere a token or a key is
// ordinary.
func IsCredentialHeader(name string) bool { return plainNameOf(name, &[24]byte{}).isCredentialHeader() }

func (n plainName) isCredentialHeader() bool {
	return n.isCredential() || n.endsWith(headerEndings...) && !n.endsWith("idempotencykey")
}

// IsError reports whether a name, which may be a path with dots, is that of an error or of a part of one.
func IsError(path string) bool {
	for name := range strings.SplitSeq(path, ".") {
		if NameEndsWith(name, errorEndings...) {
			return true
		}
	}
	return false
}

// IsDropped reports whether a member of a request is left out of what is recorded, because it may have a credential.
func IsDropped(name string) bool { return slices.Contains(droppedMembers, name) }

// Below returns the place of a member's value. The name may be a path with dots.
func (p Place) Below(path string) Place {
	if p == InContent {
		return p
	}
	if p != inCredential && strings.Contains(path, ".") {
		if group, ok := plainNameOf(path, &[24]byte{}).group(); ok { // as in "ai.prompt.tools"
			return group
		}
		if NameEndsWith(path, "inputvalue", "outputvalue") { // an attribute that may be a raw request or reply
			return InData
		}
	}
	for name := range strings.SplitSeq(path, ".") {
		if p == InSettings && IsCustomCredentialHeader(name) {
			p = inCredential
			continue
		}
		p = p.belowName(plainNameOf(name, &[24]byte{}))
	}
	return p
}

// IsCustomCredentialHeader recognizes a name such as x-functions-key or Helicone-Auth, which is that of a header even
// among settings and attributes. Any other name that ends in "key" or "token" is ordinary there.
func IsCustomCredentialHeader(name string) bool {
	first, _, hasHyphen := strings.Cut(name, "-")
	if !hasHyphen || strings.Contains(name, ".") {
		return false
	}
	last := name[strings.LastIndexByte(name, '-')+1:]
	return strings.EqualFold(last, "auth") || strings.EqualFold(first, "x") && IsCredentialHeader(name)
}

func (p Place) belowName(n plainName) Place {
	switch {
	case p == InContent, p == inCredential && labelNames[string(n)]:
		return InContent
	case p == inCredential:
		return p
	case p == inCopiedHeaders && n.isCredentialHeader():
		return inCredential
	case p == inError, p == InData && n.endsWith(errorEndings...):
		if group, ok := n.group(); ok {
			return group
		}
		return inError
	case contentNames[string(n)], n.endsWith("schema"), p == InTools && schemaNames[string(n)]:
		return InContent
	}
	if group, ok := n.group(); ok {
		return group
	}
	isToolSettings := p == InTools && string(n) == "args" // a provider's tool in the Vercel AI SDK
	switch {
	case p == InData, isToolSettings:
		return p
	case p == inMetadata && n.endsWith("headers"), string(n) == "responseheaders":
		return inCopiedHeaders
	case n.endsWith("metadata"):
		return inMetadata
	case p == inMetadata, p == inCopiedHeaders, dataNames[string(n)]:
		return InData
	case n.isCredential(), n.endsWith(settingEndings...), string(n) == "token":
		return inCredential
	case p == InTools && toolSecretNames[string(n)], p == inDataSource && string(n) == "key":
		return inCredential
	case string(n) == "environment": // the sandbox of an interaction
		return InTools
	case urlNames[string(n)]:
		return inURL
	case p == inURL:
		return InSettings
	}
	return p
}

func (n plainName) group() (Place, bool) {
	for p, endings := range &groupEndings {
		if n.endsWith(endings...) {
			return Place(p), true // #nosec G115 -- the index is a Place
		}
	}
	return InData, false
}
