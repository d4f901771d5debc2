package auth

import (
	"cmp"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

func TestRoleMap(t *testing.T) {
	mapped := OIDCConfig{RoleMap: "ops=operator, /Sales EMEA=writer:acme,support=writer:beta,\n" +
		"name:CN=admin,DC=example=admin\ndomain:Kiwi.example=reader,email:ada@kiwi.example=admin:acme"}
	nested := OIDCConfig{RoleMap: "a=admin", RoleClaim: "resource_access.my.app.roles, https://example.com/app.roles"}
	fallback := OIDCConfig{RoleMap: "guests=reader", DefaultRole: "writer:acme"}
	for _, c := range []struct {
		config              OIDCConfig
		claims, want, cause string
	}{
		{mapped, `{"groups": ["support", "ops"]}`, "operator:default", ""},
		{mapped, `{"roles": ["support", "/Sales EMEA"], "tenant": "other"}`, "writer:acme", ""},
		{mapped, `{"groups": "CN=admin,DC=example", "tenant": "other"}`, "admin:other", ""},
		{mapped, `{"groups": ["operator", "OPS"], "role": "admin"}`, "none:default", `["operator" "OPS" "admin"]`},
		{mapped, `{"groups": ["domain:kiwi.example", "ada@kiwi.example"]}`, "none:default", "no role is mapped"},
		{mapped, `{"email": "Bob@KIWI.example", "email_verified": true}`, "reader:default", ""},
		{mapped, `{"email": "ada@kiwi.example", "email_verified": "true"}`, "admin:acme", ""},
		{mapped, `{"email": "ada@kiwi.example", "email_verified": false}`, "none:default", "no verified e-mail"},
		{mapped, `{"email": "ada@kiwi.example"}`, "none:default", "no verified e-mail"},
		{mapped, `{"email": "ada@sub.kiwi.example", "email_verified": true}`, "none:default", "address or domain"},
		{mapped, `{"email": "ada@\u212aiwi.example", "email_verified": true}`, "none:default", "address or domain"},
		{mapped, `{"_claim_names": {"groups": "src1"}}`, "none:default", "too many"},
		{nested, `{"resource_access": {"my.app": {"roles": ["a"]}}}`, "admin:default", ""},
		{nested, `{"https://example.com/app": {"roles": ["a"]}}`, "admin:default", ""},
		{nested, `{"https://example.com/app.roles": ["a"]}`, "admin:default", ""},
		{nested, `{"groups": ["a"]}`, "none:default", `its claims are ["groups"]`},
		{fallback, `{"groups": ["operator"]}`, "writer:acme", ""},
		{fallback, `{"groups": ["guests"]}`, "reader:default", ""},
		{OIDCConfig{}, `{"groups": ["operator"], "role": "reader"}`, "reader:default", ""},
	} {
		var claims map[string]any
		m, err := newRoleMap(c.config)
		if err := cmp.Or(err, json.Unmarshal([]byte(c.claims), &claims)); err != nil {
			t.Fatal(err)
		}
		id, err := m.identity("ada", claims)
		if got := id.Role.String() + ":" + cmp.Or(id.TenantName, "default"); got != c.want || err != nil {
			t.Errorf("%s: got %s, %v, want %s", c.claims, got, err, c.want)
		}
		if got := m.explainNoRole(claims); !strings.Contains(got, c.cause) {
			t.Errorf("%s: got the cause %q, want %q", c.claims, got, c.cause)
		}
	}
}

func TestInvalidRoleRulesAreRefused(t *testing.T) {
	for rules, want := range map[string]string{
		"admins": "want NAME=ROLE", "a=admin, =reader": "want NAME=ROLE", "a=root": "not a role", " , ": "has 0 rules",
		"a=admin:": "not a tenant", "a=operator:acme": "all tenants", "*=reader": "default role",
		"domain:*.a=reader": "one domain", "email:a=reader": "one address", "a=admin b=reader": "by commas",
		"CN=admin,DC=a=reader": `"name:"`, strings.Repeat("a=reader,", maxRoleRules+1): "has 1001 rules",
	} {
		err := OIDCConfig{Issuer: "https://id.invalid", Audience: "a", RoleMap: rules}.Validate()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %q", rules, err, want)
		}
	}
}

func TestTicketsEndWithTheirTokenKeyOrSettings(t *testing.T) {
	p, f := startProvider(t, OIDCConfig{})
	keys := [][]byte{[]byte("old")}
	f.config.TicketKeys = func() [][]byte { return keys }
	ticket, err := f.Ticket(t.Context(), p.token(t, f, jwt.MapClaims{"tenant": "acme"}))
	if err != nil {
		t.Fatal(err)
	}
	refused := func(ticket, cause string) {
		t.Helper()
		_, err := f.bearer(t, ticket)
		wantRefusal(t, err, cause)
	}
	keys[0] = []byte("new")
	refused(ticket, "another cluster secret")
	keys = append(keys, []byte("old"))
	want := Identity{CredentialID: "oidc:alice", Role: Writer, TenantName: "acme"}
	if got, err := f.bearer(t, ticket); err != nil || got.Identity != want {
		t.Errorf("got %+v, %v, want %+v", got.Identity, err, want)
	}
	refused(ticket[:len(ticket)-1], "the sign-in")
	f.now = f.now.Add(2 * time.Hour)
	refused(ticket, "expired")
	f.config.OIDC.RoleMap = "a=reader"
	refused(ticket, "other OIDC settings")
}
