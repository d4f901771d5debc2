package compat

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file turns testdata/answers, and what the release says about its own interface, into requests.

// The kinds of a read, besides the HTTP methods.
const kindCommand, kindTool, kindInvestigation = "$", "MCP", "MCP-INVESTIGATE"

// A read is one request. Its target is a path, a tool's name, or a command's arguments with one space between them.
type read struct{ kind, target, body string }

func (r read) String() string { return strings.TrimSpace(r.kind + " " + r.target + " " + r.body) }

// with adds a parameter. The value of an object is KEY=VALUE.
func (r read) with(p parameter, value string) read {
	switch r.kind {
	case kindCommand:
		r.target += " --" + p.name + "=" + value
	case kindTool:
		if p.valueType == "string" {
			value = fmt.Sprintf("%q", value)
		}
		r.body = fmt.Sprintf("{%q: %s, %s", p.name, value, r.body[1:])
		r.body = strings.Replace(r.body, ", }", "}", 1)
	default:
		name := p.name
		if key, rest, found := strings.Cut(value, "="); found && p.valueType == "object" {
			name += "[" + key + "]"
			value = rest
		}
		separator := "?"
		if strings.Contains(r.target, "?") {
			separator = "&"
		}
		r.target += separator + name + "=" + url.QueryEscape(value)
	}
	return r
}

func (r read) has(p parameter) bool {
	return regexp.MustCompile(`(--|[?&"])` + p.name + `([ ="]|$)`).MatchString(r.String())
}

// A parameter is a query parameter, a tool's argument or a flag. Its type is that of a JSON schema, or pflag's.
type parameter struct {
	name, valueType string
	enum            []any
}

// operations holds the parameters of each route ("GET /v1/nodes/ID"), tool ("MCP why") and command ("node get").
type operations map[string][]parameter

var placeholder = regexp.MustCompile(`\{\w+\}`)

// operationsOf lists everything of the release that may be a read.
func operationsOf(t *testing.T, s server) operations {
	all := operations{}
	all.addRoutes(openAPI(t, "http://"+s.address))
	all.addCommands(baseline(t, "commands"))
	for _, tool := range list(api{address: s.address}.mcp(t, "", "tools/list", "{}"), "tools") {
		if field(tool, "annotations", "readOnlyHint") != true {
			continue
		}
		var parameters []parameter
		properties := object(tool, "inputSchema", "properties")
		for _, name := range slices.Sorted(maps.Keys(properties)) {
			parameters = append(parameters, parameter{name: name, valueType: typeOf(properties[name])})
		}
		all[fmt.Sprint(kindTool, " ", field(tool, "name"))] = parameters
	}
	// These tools take the parameters of routes. They are not varied, because an added field moves the cut in a long reply.
	for _, tool := range list(api{address: s.address}.mcp(t, "?tools=investigate", "tools/list", "{}"), "tools") {
		all[fmt.Sprint(kindInvestigation, " ", field(tool, "name"))] = nil
	}
	return all
}

func (o operations) addRoutes(document any) {
	for route, operation := range documentedRoutes(document) {
		var parameters []parameter
		for _, p := range list(operation, "parameters") {
			if field(p, "in") != "query" {
				continue
			}
			schema := field(p, "schema")
			if ref, ok := field(schema, "$ref").(string); ok {
				schema = field(document, "components", "schemas", path.Base(ref))
			}
			valueType := fmt.Sprint(field(schema, "type"))
			if strings.Contains(fmt.Sprint(field(schema, "format")), "int") {
				valueType = "integer"
			}
			parameters = append(parameters, parameter{field(p, "name").(string), valueType, list(schema, "enum")})
		}
		o[placeholder.ReplaceAllString(route, "ID")] = parameters
	}
	for _, route := range langfuseRoutes {
		o[strings.Replace(route, " ", " /api/public", 1)] = nil
	}
	write := regexp.MustCompile(`^(PUT|PATCH|DELETE) `)
	maps.DeleteFunc(o, func(name string, _ []parameter) bool { return write.MatchString(name) })
}

// fixedFlags are never varied: they choose a server or a file, or make a command wait.
var fixedFlags = regexp.MustCompile(`^(address|url|probe|tls.*|api-key-file|tenant|timeout|consistency|min-revision|` +
	`idempotency-key|verbose|output|receipt|model-(url|key-file|timeout)|follow|wait)$`)

// addCommands reads the result of observeCommand. A command without flags does nothing but group others, or print.
func (o operations) addCommands(observed []string) {
	flag := regexp.MustCompile(`^memory-graph (.+?) --([\w-]+) ?([^ ]*?)( = .*)?$`)
	for _, line := range observed {
		m := flag.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		parameters := o[m[1]]
		if !fixedFlags.MatchString(m[2]) {
			parameters = append(parameters, parameter{name: m[2], valueType: m[3]})
		}
		o[m[1]] = parameters
	}
}

// nameOf returns the operation that a line of reads.txt uses.
func (o operations) nameOf(r read) string {
	if r.kind != kindCommand {
		route, _, _ := strings.Cut(r.target, "?")
		return r.kind + " " + placeholder.ReplaceAllString(route, "ID")
	}
	words := strings.Fields(r.target)
	for n := len(words); n > 1; n-- {
		name := strings.Join(words[:n], " ")
		if _, ok := o[name]; ok {
			return name
		}
	}
	return words[0]
}

// answerLines returns the lines of a file of testdata/answers, without comments.
func answerLines(t *testing.T, name string) []string {
	lines := strings.Split(readFile(t, "testdata/answers/"+name), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" || line[0] == '#' })
}

// examples holds the values of values.txt by name.
type examples map[string][]string

func readExamples(t *testing.T, variables map[string]any) examples {
	all := examples{}
	for _, line := range answerLines(t, "values.txt") {
		names, text, _ := strings.Cut(line, ":")
		known := strings.Fields(text)
		for i, word := range known {
			known[i] = os.Expand(word, func(name string) string {
				value, _ := variables[name].(string)
				if value == "" {
					t.Errorf("values.txt: recordExamples has no $%s", name)
				}
				return value
			})
		}
		for _, name := range strings.Fields(names) {
			all[name] = known
		}
	}
	return all
}

// unknownID is well-formed, so that it reaches the lookup of an id, a key or a name.
const unknownID = "00000000-0000-4000-8000-000000000000"

// resolvedFlags name a record that a command may look up itself. Other values go to the server, as those of a route do.
var resolvedFlags = []string{"session", "session-key", "trace", "response", "call-id", "run"}

// of returns the values to try for a parameter of an operation.
func (e examples) of(t *testing.T, kind, operation string, p parameter) []string {
	identifier := strings.NewReplacer("-", "_", " ", "_").Replace
	known, listed := e[identifier(operation+"."+p.name)]
	if !listed {
		known, listed = e[identifier(p.name)]
	}
	switch {
	case p.valueType == "boolean" || p.valueType == "":
		return []string{"true", "false"}
	case p.enum != nil:
		known = strings.Fields(fmt.Sprintln(p.enum...))
	case strings.Contains(p.valueType, "int") || p.valueType == "number":
		if !listed {
			known = []string{"2"}
		}
		if kind == kindCommand {
			return []string{known[0], "0"}
		}
		return slices.Concat(known, []string{"0", "-1", "1000000"})
	case !listed:
		t.Errorf("values.txt has no value for %s of %s", p.name, operation)
	}
	if kind != kindCommand {
		return slices.Concat(known, []string{"", "unknown", unknownID})
	}
	if slices.Contains(resolvedFlags, p.name) {
		return slices.Concat(known, []string{"", "unknown"})
	}
	return slices.Concat(known[:min(1, len(known))], []string{""}) // each value starts two processes
}

// fill gives one placeholder a value, and all others their first example.
func (e examples) fill(r read, chosen, value string) read {
	replace := func(text string) string {
		if text == chosen {
			return value
		}
		return e[strings.Trim(text, "{}")][0]
	}
	return read{r.kind, placeholder.ReplaceAllStringFunc(r.target, replace), placeholder.ReplaceAllStringFunc(r.body, replace)}
}

// vary returns a line of reads.txt with its first examples, and then with one placeholder or parameter changed at a time.
func (e examples) vary(t *testing.T, line read, operation string, parameters []parameter) []read {
	base := e.fill(line, "", "")
	all := []read{base}
	for _, text := range placeholder.FindAllString(line.String(), -1) {
		others := slices.Concat(e[strings.Trim(text, "{}")][1:], []string{"", "unknown", unknownID})
		for _, value := range valuesToTry(line, others) {
			all = append(all, e.fill(line, text, value))
		}
	}
	for _, p := range parameters {
		if line.has(p) {
			continue
		}
		for _, value := range valuesToTry(line, e.of(t, line.kind, operation, p)) {
			all = append(all, base.with(p, value))
		}
	}
	return all
}

// valuesToTry keeps only the first value for a command under -short. Starting commands takes most of the test's time.
func valuesToTry(line read, values []string) []string {
	if testing.Short() && line.kind == kindCommand {
		return values[:min(1, len(values))]
	}
	return values
}

// parseRead returns a line of reads.txt, and the parameters that it lists.
func parseRead(line string) (r read, parameters []parameter) {
	kind, rest, _ := strings.Cut(line, " ")
	if kind == kindCommand {
		return read{kind: kind, target: rest}, nil
	}
	target, rest, _ := strings.Cut(rest, " ")
	if kind != "GET" {
		return read{kind, target, rest}, nil
	}
	for _, name := range strings.Fields(rest) {
		parameters = append(parameters, parameter{name: name, valueType: "string"})
	}
	return read{kind: kind, target: target}, parameters
}

// planReads returns the variations of each line of reads.txt. It fails the test if the file omits an operation.
func planReads(t *testing.T, all operations, e examples) (plan [][]read) {
	unused := maps.Clone(all)
	for _, line := range answerLines(t, "reads.txt") {
		r, parameters := parseRead(line)
		name := all.nameOf(r)
		if _, ok := all[name]; !ok {
			t.Errorf("reads.txt: the release has no %s", name)
		}
		plan = append(plan, e.vary(t, r, name, append(parameters, unused[name]...)))
		delete(unused, name)
	}
	patterns := regexp.QuoteMeta(strings.Join(answerLines(t, "excluded.txt"), ", "))
	excluded := regexp.MustCompile("^(" + strings.NewReplacer(", ", "|", `\*`, ".*").Replace(patterns) + ")$")
	for name := range unused {
		if !excluded.MatchString(name) {
			t.Errorf("%s is in neither reads.txt nor excluded.txt of testdata/answers", name)
		}
	}
	return plan
}
