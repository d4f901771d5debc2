package auth

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

const (
	maxRoleRules = 1000
	// maxNamesShown bounds the claims and values that the explanation of a missing role lists.
	maxNamesShown = 20
)

// The kinds of rule, as their prefixes. They keep a group that is named like an address from matching an address rule.
const (
	nameRule   = "name:"
	emailRule  = "email:"
	domainRule = "domain:"
)

var tenantNamePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,63}$`)

// A grant is a role in a tenant. If the tenant is empty, the token's tenant claim decides.
type grant struct {
	role   Role
	tenant string
}

type roleRule struct {
	// match is the kind of the rule followed by its value.
	match string
	grant
}

// A roleMap turns the claims of a verified token into a role and a tenant.
type roleMap struct {
	rules       []roleRule
	fallback    grant
	roleClaims  []string
	tenantClaim string
}

func newRoleMap(c OIDCConfig) (m *roleMap, err error) {
	m = &roleMap{tenantClaim: c.TenantClaim}
	for _, text := range splitRoleRules(c.RoleMap) {
		rule, err := parseRoleRule(text)
		if err != nil {
			return nil, fmt.Errorf("OIDC role map: rule %.200q: %w", text, err)
		}
		m.rules = append(m.rules, rule)
	}
	if len(m.rules) > maxRoleRules || len(m.rules) == 0 && c.RoleMap != "" {
		return nil, fmt.Errorf("the OIDC role map has %d rules; want 1 to %d", len(m.rules), maxRoleRules)
	}
	claims := cmp.Or(c.RoleClaim, "groups,roles,role")
	if len(m.rules) == 0 {
		claims = cmp.Or(c.RoleClaim, "role")
		for role := Reader; role <= Operator; role++ {
			m.rules = append(m.rules, roleRule{nameRule + role.String(), grant{role: role}})
		}
	}
	for name := range strings.SplitSeq(claims, ",") {
		m.roleClaims = append(m.roleClaims, strings.TrimSpace(name))
	}
	if c.DefaultRole != "" {
		m.fallback, err = parseGrant(c.DefaultRole)
		if err != nil {
			return nil, fmt.Errorf("OIDC default role: %w", err)
		}
	}
	return m, nil
}

// splitRoleRules splits at line breaks and commas. A line that starts with "name:" is one rule, commas included.
func splitRoleRules(text string) (rules []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, nameRule) {
			rules = append(rules, line)
		} else {
			rules = append(rules, strings.Split(line, ",")...)
		}
	}
	return slices.DeleteFunc(rules, func(rule string) bool { return strings.TrimSpace(rule) == "" })
}

// parseRoleRule splits a rule at its last "=", because the name of an LDAP group contains others.
func parseRoleRule(text string) (roleRule, error) {
	at := strings.LastIndexByte(text, '=')
	match := strings.TrimSpace(text[:max(at, 0)])
	if strings.TrimPrefix(match, nameRule) == "" {
		return roleRule{}, errors.New("want NAME=ROLE or NAME=ROLE:TENANT")
	}
	switch {
	case strings.Contains(match, "=") && !strings.HasPrefix(match, nameRule):
		return roleRule{}, errors.New(`separate rules by commas, or start the line with "name:" if the name has "=" or ","`)
	case match == "*":
		return roleRule{}, errors.New("there are no wildcards; set the OIDC default role instead")
	case strings.HasPrefix(match, emailRule):
		if !strings.Contains(match, "@") || strings.ContainsAny(match, "* ") {
			return roleRule{}, errors.New("want one address, such as email:ada@example.com")
		}
		match = lowerASCII(match)
	case strings.HasPrefix(match, domainRule):
		if match == domainRule || strings.ContainsAny(match, "@* ") {
			return roleRule{}, errors.New("want one domain, such as domain:example.com")
		}
		match = lowerASCII(match)
	default:
		match = nameRule + strings.TrimPrefix(match, nameRule)
	}
	g, err := parseGrant(text[at+1:])
	return roleRule{match, g}, err
}

func parseGrant(text string) (grant, error) {
	name, tenant, hasTenant := strings.Cut(strings.TrimSpace(text), ":")
	g := grant{ParseRole(name), tenant}
	switch {
	case g.role == None:
		return g, fmt.Errorf("%.80q is not a role; want reader, writer, admin or operator, then optionally :TENANT", name)
	case hasTenant && g.role == Operator && tenant != graph.DefaultTenantName:
		return g, errors.New("an operator acts in all tenants; use admin for one tenant")
	case hasTenant && !tenantNamePattern.MatchString(tenant):
		return g, fmt.Errorf("%.80q is not a tenant name; want 1 to 64 of a-z, 0-9, - and _", tenant)
	}
	return g, nil
}

// lowerASCII leaves other letters alone: Unicode folding would turn the Kelvin sign in another domain into "k".
func lowerASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, s)
}

// identity applies the matching rule with the highest role, the first of equals, or else the default. Without either
// the role is None.
func (m *roleMap) identity(subject string, claims map[string]any) (Identity, error) {
	matches := map[string]bool{}
	for _, name := range m.names(claims) {
		matches[nameRule+name] = true
	}
	email := verifiedEmail(claims)
	if at := strings.LastIndexByte(email, '@'); at > 0 {
		matches[emailRule+email] = true
		matches[domainRule+email[at+1:]] = true
	}
	var best grant
	for _, rule := range m.rules {
		if rule.role > best.role && matches[rule.match] {
			best = rule.grant
		}
	}
	best = cmp.Or(best, m.fallback)
	id := Identity{CredentialID: credentialID("oidc:", subject), Role: best.role, TenantName: best.tenant}
	if id.TenantName != "" {
		return id, nil
	}
	tenantClaim := cmp.Or(m.tenantClaim, "tenant")
	tenant := claim(claims, tenantClaim)
	id.TenantName, _ = tenant.(string)
	if tenant == nil && m.tenantClaim == "" {
		id.TenantID = graph.DefaultTenant
	} else if id.TenantName == "" {
		return Identity{}, &Error{Cause: "the token must name one tenant in its claim " + tenantClaim}
	}
	return id, nil
}

// names returns the strings in the role claims, each of which is a string or a list.
func (m *roleMap) names(claims map[string]any) (names []string) {
	for _, path := range m.roleClaims {
		value := claim(claims, path)
		list, isList := value.([]any)
		if !isList {
			list = []any{value}
		}
		for _, item := range list {
			if name, ok := item.(string); ok {
				names = append(names, name)
			}
		}
	}
	return names
}

func verifiedEmail(claims map[string]any) string {
	if verified := claims["email_verified"]; verified != true && verified != "true" { // some providers send a string
		return ""
	}
	email, _ := claims["email"].(string)
	return lowerASCII(email)
}

// explainNoRole says why no rule matches. It quotes the caller's own token, and none of the rules.
func (m *roleMap) explainNoRole(claims map[string]any) string {
	where := strings.Join(m.roleClaims, " or ")
	cause := fmt.Sprintf("the token has no value in the claim %s; its claims are %s",
		where, quoteSome(slices.Sorted(maps.Keys(claims))))
	if names := m.names(claims); len(names) > 0 {
		cause = fmt.Sprintf("no role is mapped to %s in the token's claim %s", quoteSome(names), where)
	}
	if claim(claims, "_claim_names.groups") != nil || claims["hasgroups"] != nil {
		cause += "; the provider left out the groups because the user has too many, so map app roles instead"
	}
	if !slices.ContainsFunc(m.rules, func(r roleRule) bool { return !strings.HasPrefix(r.match, nameRule) }) {
		return cause
	}
	if verifiedEmail(claims) == "" {
		return cause + "; it has no verified e-mail address (claims email and email_verified)"
	}
	return cause + "; no role is mapped to its e-mail address or domain"
}

func quoteSome(names []string) string {
	if len(names) > maxNamesShown {
		return fmt.Sprintf("%.60q and %d more", names[:maxNamesShown], len(names)-maxNamesShown)
	}
	return fmt.Sprintf("%.60q", names)
}

// claim returns the claim with this name or, if there is none, the one at this dotted path (`realm_access.roles`). A
// step of the path may itself contain dots, as a URL does.
func claim(claims map[string]any, name string) any {
	if value, ok := claims[name]; ok {
		return value
	}
	for i, r := range name {
		if r != '.' {
			continue
		}
		if inner, ok := claims[name[:i]].(map[string]any); ok {
			if value := claim(inner, name[i+1:]); value != nil {
				return value
			}
		}
	}
	return nil
}
