package secretguard

// A class is a set of the characters that secrets are made of.
type class uint8

const (
	hex class = 1 << iota
	alnum
	word  // alnum and _ -
	token // word and . ~ + / =
)

func classes() *[256]class {
	var t [256]class
	for c := range t {
		switch {
		case '0' <= c && c <= '9', 'a' <= c && c <= 'f', 'A' <= c && c <= 'F':
			t[c] = hex | alnum | word | token
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z':
			t[c] = alnum | word | token
		case c == '_' || c == '-':
			t[c] = word | token
		case c == '.', c == '~', c == '+', c == '/', c == '=':
			t[c] = token
		}
	}
	return &t
}

// A format describes one kind of secret: a vendor's prefix, followed by Min to Max characters of a class.
type format struct {
	Kind     string `json:"kind"`
	Prefix   string `json:"prefix"`
	Min      int    `json:"min"`
	Max      int    `json:"max"`
	of       class
	needsMix bool // the prefix is ambiguous, so the rest must have both digits and letters
}

// formats returns the formats that vendors document and other scanners detect, as of 2026. The first match wins.
func formats() []format {
	return []format{
		{Kind: "anthropic", Prefix: "sk-ant-", Min: 32, Max: 256, of: word},
		{Kind: "openai", Prefix: "sk-proj-", Min: 40, Max: 256, of: word},
		{Kind: "openai", Prefix: "sk-svcacct-", Min: 40, Max: 256, of: word},
		{Kind: "openai", Prefix: "sk-admin-", Min: 40, Max: 256, of: word},
		{Kind: "openrouter", Prefix: "sk-or-", Min: 32, Max: 128, of: word},
		{Kind: "langfuse", Prefix: "sk-lf-", Min: 36, Max: 36, of: word},
		{Kind: "api-key", Prefix: "sk-", Min: 20, Max: 256, of: word, needsMix: true},
		{Kind: "google", Prefix: "AIza", Min: 35, Max: 35, of: word},
		{Kind: "google", Prefix: "GOCSPX-", Min: 28, Max: 28, of: word},
		{Kind: "google", Prefix: "ya29.", Min: 40, Max: 2048, of: token},
		{Kind: "aws", Prefix: "AKIA", Min: 16, Max: 16, of: alnum},
		{Kind: "aws", Prefix: "ASIA", Min: 16, Max: 16, of: alnum},
		{Kind: "aws", Prefix: "ABSK", Min: 109, Max: 272, of: token},
		{Kind: "github", Prefix: "ghp_", Min: 36, Max: 255, of: alnum},
		{Kind: "github", Prefix: "gho_", Min: 36, Max: 255, of: alnum},
		{Kind: "github", Prefix: "ghu_", Min: 36, Max: 255, of: alnum},
		{Kind: "github", Prefix: "ghs_", Min: 36, Max: 2048, of: token},
		{Kind: "github", Prefix: "ghr_", Min: 36, Max: 255, of: alnum},
		{Kind: "github", Prefix: "github_pat_", Min: 60, Max: 255, of: word},
		{Kind: "gitlab", Prefix: "glpat-", Min: 20, Max: 255, of: token},
		{Kind: "gitlab", Prefix: "gldt-", Min: 20, Max: 255, of: token},
		{Kind: "gitlab", Prefix: "glrt-", Min: 20, Max: 255, of: token},
		{Kind: "gitlab", Prefix: "glptt-", Min: 40, Max: 40, of: hex},
		{Kind: "gitlab", Prefix: "glcbt-", Min: 20, Max: 255, of: word},
		{Kind: "huggingface", Prefix: "hf_", Min: 34, Max: 40, of: alnum},
		{Kind: "huggingface", Prefix: "api_org_", Min: 34, Max: 34, of: alnum},
		{Kind: "groq", Prefix: "gsk_", Min: 48, Max: 64, of: alnum},
		{Kind: "xai", Prefix: "xai-", Min: 70, Max: 100, of: alnum},
		{Kind: "perplexity", Prefix: "pplx-", Min: 40, Max: 64, of: alnum},
		{Kind: "replicate", Prefix: "r8_", Min: 37, Max: 40, of: alnum},
		{Kind: "pinecone", Prefix: "pcsk_", Min: 50, Max: 100, of: word},
		{Kind: "langsmith", Prefix: "lsv2_", Min: 35, Max: 80, of: word},
		{Kind: "tavily", Prefix: "tvly-", Min: 28, Max: 64, of: word, needsMix: true},
		{Kind: "nvidia", Prefix: "nvapi-", Min: 60, Max: 80, of: word},
		{Kind: "slack", Prefix: "xoxb-", Min: 20, Max: 255, of: word},
		{Kind: "slack", Prefix: "xoxp-", Min: 20, Max: 255, of: word},
		{Kind: "slack", Prefix: "xoxa-", Min: 20, Max: 255, of: word},
		{Kind: "slack", Prefix: "xoxe", Min: 20, Max: 255, of: token},
		{Kind: "slack", Prefix: "xoxs-", Min: 20, Max: 255, of: word},
		{Kind: "slack", Prefix: "xapp-", Min: 40, Max: 255, of: word},
		{Kind: "slack", Prefix: "hooks.slack.com/services/", Min: 40, Max: 64, of: token},
		{Kind: "stripe", Prefix: "sk_live_", Min: 20, Max: 255, of: alnum},
		{Kind: "stripe", Prefix: "sk_test_", Min: 20, Max: 255, of: alnum},
		{Kind: "stripe", Prefix: "rk_live_", Min: 20, Max: 255, of: alnum},
		{Kind: "stripe", Prefix: "rk_test_", Min: 20, Max: 255, of: alnum},
		{Kind: "webhook", Prefix: "whsec_", Min: 24, Max: 128, of: token},
		{Kind: "shopify", Prefix: "shpat_", Min: 32, Max: 32, of: hex},
		{Kind: "shopify", Prefix: "shpss_", Min: 32, Max: 32, of: hex},
		{Kind: "square", Prefix: "sq0csp-", Min: 43, Max: 43, of: word},
		{Kind: "twilio", Prefix: "SK", Min: 32, Max: 32, of: hex},
		{Kind: "sendgrid", Prefix: "SG.", Min: 60, Max: 72, of: token},
		{Kind: "npm", Prefix: "npm_", Min: 36, Max: 36, of: alnum},
		{Kind: "pypi", Prefix: "pypi-AgEIcHlwaS5vcmc", Min: 50, Max: 1000, of: word},
		{Kind: "docker", Prefix: "dckr_pat_", Min: 27, Max: 40, of: word},
		{Kind: "digitalocean", Prefix: "dop_v1_", Min: 64, Max: 64, of: hex},
		{Kind: "databricks", Prefix: "dapi", Min: 32, Max: 34, of: word, needsMix: true},
		{Kind: "doppler", Prefix: "dp.pt.", Min: 40, Max: 44, of: alnum},
		{Kind: "vault", Prefix: "hvs.", Min: 24, Max: 255, of: word},
		{Kind: "atlassian", Prefix: "ATATT3", Min: 100, Max: 255, of: token},
		{Kind: "linear", Prefix: "lin_api_", Min: 40, Max: 40, of: alnum},
		{Kind: "notion", Prefix: "ntn_", Min: 40, Max: 50, of: alnum},
		{Kind: "grafana", Prefix: "glsa_", Min: 41, Max: 41, of: word},
		{Kind: "supabase", Prefix: "sbp_", Min: 40, Max: 40, of: hex},
		{Kind: "figma", Prefix: "figd_", Min: 38, Max: 64, of: word},
		{Kind: "postman", Prefix: "PMAK-", Min: 59, Max: 59, of: word},
		{Kind: "newrelic", Prefix: "NRAK-", Min: 27, Max: 27, of: alnum},
		{Kind: "age", Prefix: "AGE-SECRET-KEY-1", Min: 58, Max: 58, of: alnum},
		{Kind: "azure", Prefix: "AccountKey=", Min: 80, Max: 90, of: token},
		{Kind: "azure", Prefix: "SharedAccessKey=", Min: 40, Max: 90, of: token},
		{Kind: "bearer", Prefix: "Bearer ", Min: 20, Max: 4096, of: token, needsMix: true},
		{Kind: "bearer", Prefix: "bearer ", Min: 20, Max: 4096, of: token, needsMix: true},
		{Kind: "basic", Prefix: "Basic ", Min: 16, Max: 1024, of: token, needsMix: true},
	}
}
