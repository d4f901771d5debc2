package graph

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// ParentKey is the metadata entry of a template that names the one it inherits from.
const ParentKey = "parent_id"

// Property keys of the INHERITS and INSTANTIATES edges.
const (
	depthKey    = "inheritance_depth"
	bindingsKey = "variable_bindings"
)

func (c *checker) template(t *pb.TemplateNode) {
	c.name("name", t.Name, true)
	c.text("template_text", t.TemplateText, true)
	c.metadata("metadata", t.Metadata)
	if parent, ok := t.Metadata[ParentKey]; ok {
		c.id("metadata."+ParentKey, parent)
	}
	t.CreatedAt, t.UsageCount = nil, 0
	if t.Version == "" {
		t.Version = "1.0.0"
	}
	if !semver(t.Version) {
		c.fail("version", "%q is not MAJOR.MINOR.PATCH", clip(t.Version))
	}
	if len(t.Variables) > MaxTemplateVariables {
		c.fail("variables", "has %d entries, at most %d", len(t.Variables), MaxTemplateVariables)
		return
	}
	if err := foldable(t.Variables); err != nil {
		c.fail("variables", "%v", err)
		return
	}
	names := map[string]bool{}
	for i, v := range t.Variables {
		c.under("variables["+strconv.Itoa(i)+"]", func() { c.variable(v, names) })
	}
}

// foldable refuses patterns whose case-insensitive ranges would be too slow to parse.
func foldable(variables []*pb.VariableSpec) error {
	sum := 0
	for _, v := range variables {
		if len(v.GetValidationPattern()) > MaxPatternBytes {
			continue // checkPattern refuses it
		}
		sum += folding(v.GetValidationPattern())
		if sum > maxFolding {
			return errors.New("have patterns with too many characters in ranges that are matched regardless of case: use narrower ranges, or leave out (?i)")
		}
	}
	return nil
}

func (c *checker) variable(v *pb.VariableSpec, names map[string]bool) {
	name := v.GetName()
	c.name("name", name, true)
	if strings.ContainsAny(name, "{}") {
		c.fail("name", "must not contain braces")
	}
	if names[name] {
		c.fail("name", "%q is declared twice", clip(name))
	}
	names[name] = true
	c.name("type_hint", v.GetTypeHint(), false)
	if len(v.GetDescription()) > MaxDescriptionBytes {
		c.fail("description", "is %d bytes, at most %d", len(v.GetDescription()), MaxDescriptionBytes)
	}
	c.text("default_value", v.GetDefaultValue(), false)
	if v.GetValidationPattern() != "" {
		if err := checkPattern(v.GetValidationPattern()); err != nil {
			c.fail("validation_pattern", "%v", err)
		}
	}
}

// semver accepts three numbers without leading zeros, at most 9 digits each.
func semver(v string) bool {
	parts := strings.Split(v, ".")
	if len(parts) != 3 {
		return false
	}
	for _, p := range parts {
		isNumber := p != "" && strings.Trim(p, "0123456789") == ""
		hasLeadingZero := len(p) > 1 && p[0] == '0'
		if !isNumber || len(p) > 9 || hasLeadingZero {
			return false
		}
	}
	return true
}

// Render replaces the {{name}} of declared variables in one pass: a value that contains {{x}} stays text, undeclared
// placeholders stay, undeclared values are ignored. bindings are the values that were used.
func Render(t *pb.TemplateNode, values map[string]string) (text string, bindings map[string]string, err error) {
	bindings = map[string]string{}
	work := 0
	for _, v := range t.Variables {
		value, given := values[v.Name]
		if !given {
			if v.DefaultValue == nil {
				if v.Required {
					return "", nil, variableError(v.Name, "Required variable '"+v.Name+"' is missing")
				}
				continue
			}
			bindings[v.Name] = v.GetDefaultValue()
			continue
		}
		if err := checkValue(v, value, &work); err != nil {
			return "", nil, err
		}
		bindings[v.Name] = value
	}
	text, err = replace(t.TemplateText, bindings)
	return text, bindings, err
}

func variableError(name, message string) error {
	return &Error{Kind: Invalid, Field: "variable_values[" + name + "]", Message: message}
}

// checkValue validates a supplied value. work accumulates the matching cost of this rendering: RE2 is linear in the
// value, but a large value and a large pattern together could take minutes of CPU time.
func checkValue(v *pb.VariableSpec, value string, work *int) error {
	if !fitsHint(v.TypeHint, value) {
		return variableError(v.Name, "Variable '"+v.Name+"' value '"+clip(value)+"' is not of type "+v.TypeHint)
	}
	if v.GetValidationPattern() == "" {
		return nil
	}
	size, err := programSize(v.GetValidationPattern())
	if err != nil {
		return variableError(v.Name, "Variable '"+v.Name+"' has a pattern that does not compile: "+err.Error())
	}
	if *work += len(value) * size; *work > MaxPatternWork {
		return variableError(v.Name, fmt.Sprintf("Variable '%s' value of %d bytes is too long for its pattern", v.Name, len(value)))
	}
	pattern, err := compilePattern(v.GetValidationPattern())
	if err != nil {
		return variableError(v.Name, "Variable '"+v.Name+"' has a pattern that does not compile: "+err.Error())
	}
	if !pattern.MatchString(value) {
		return variableError(v.Name, "Variable '"+v.Name+"' value '"+clip(value)+"' does not match pattern '"+v.GetValidationPattern()+"'")
	}
	return nil
}

var integer = regexp.MustCompile(`^[+-]?[0-9]+$`)

// fitsHint reports whether a value conforms to a type hint. Unknown hints are informational and accept any value.
func fitsHint(hint, value string) bool {
	switch hint {
	case "integer":
		return integer.MatchString(value)
	case "number":
		f, err := strconv.ParseFloat(value, 64)
		isFinite := !math.IsNaN(f) && !math.IsInf(f, 0)
		return err == nil && !strings.ContainsAny(value, "xX_") && isFinite
	case "boolean":
		return value == "true" || value == "false"
	case "json":
		return json.Valid([]byte(value))
	default:
		return true
	}
}

func replace(text string, bindings map[string]string) (string, error) {
	var out strings.Builder
	for out.Len() <= MaxContentBytes {
		start := strings.Index(text, "{{")
		if start < 0 {
			break
		}
		// Looking no further than the longest name keeps this linear, whatever the text is.
		window := text[start+2 : min(len(text), start+2+MaxNameBytes+2)]
		end := strings.Index(window, "}}")
		value, ok := bindings[window[:max(end, 0)]]
		if end < 0 || !ok {
			out.WriteString(text[:start+1])
			text = text[start+1:]
			continue
		}
		out.WriteString(text[:start])
		out.WriteString(value)
		text = text[start+2+end+2:]
	}
	out.WriteString(text)
	if out.Len() > MaxContentBytes {
		return "", invalid("variable_values", "make the prompt more than %d bytes", MaxContentBytes)
	}
	if out.Len() == 0 {
		return "", invalid("variable_values", "make the prompt empty")
	}
	return out.String(), nil
}

func (c *Change) createTemplate(n *pb.Node, t *pb.TemplateNode) (nodeRef, error) {
	t.CreatedAt, t.UsageCount = Timestamp(c.Instant), 0
	parentID, ok := t.Metadata[ParentKey]
	if !ok {
		return c.putNode(n, 0), nil
	}
	parent, err := c.findParent("node.template.metadata."+ParentKey, "Template", template, parentID)
	if err != nil {
		return nodeRef{}, err
	}
	depth, err := c.depth(parent)
	if err != nil {
		return nodeRef{}, err
	}
	if depth+1 > MaxInheritanceDepth {
		return nodeRef{}, precondition("INHERITANCE_DEPTH", "template", parentID, "Template %s has %d ancestors already, at most %d are kept", parentID, depth, MaxInheritanceDepth)
	}
	made := c.putNode(n, 0)
	// The depth property is informational: Change.depth always counts the chain.
	c.addAutoEdge(made, parent, inherits, map[string]string{depthKey: strconv.Itoa(depth + 1)})
	return made, nil
}

// depth returns the number of ancestors of a template. It stops above MaxInheritanceDepth, so it terminates on a cycle,
// which only an import can create.
func (c *Change) depth(t nodeRef) (depth int, err error) {
	for at := t.rec.Position; depth <= MaxInheritanceDepth; depth++ {
		up, _, err := c.firstAutoEdge(EdgeWalk{Node: at, Type: inherits})
		if err != nil || up.Position == 0 {
			return depth, err
		}
		at = up.To
	}
	return depth, nil
}

// Instantiate creates a prompt that was rendered from the given revision of a template, adds its edges, and increments
// the template's usage count.
func (c *Change) Instantiate(templateID string, revision uint64, p *pb.Node, bindings string) (*pb.Node, error) {
	if p.GetPrompt() == nil {
		return nil, invalid("prompt", "is required")
	}
	t, err := c.findParent("template_id", "Template", template, templateID)
	if err != nil {
		return nil, err
	}
	if uint64(t.rec.Modified) != revision {
		return nil, &Error{Kind: Stale, Reason: ReasonTemplateStale, ResourceType: "template", ResourceName: templateID,
			Message: "Template " + templateID + " has changed since it was rendered"}
	}
	used, err := t.rec.Node()
	if err != nil {
		return nil, err
	}
	made, err := c.createNode(p)
	if err != nil {
		return nil, err
	}
	c.addAutoEdge(made, t, instantiates, map[string]string{
		"template_version":   used.GetTemplate().GetVersion(),
		bindingsKey:          bindings,
		"instantiation_time": time.Unix(0, c.Instant).UTC().Format(time.RFC3339Nano),
	})
	if count := &used.GetTemplate().UsageCount; *count < math.MaxInt64 {
		*count++
	}
	used.Revision = 0
	// Counting a use does not change the template's revision, so that renderings in flight stay valid.
	c.Tx.ReplaceNode(t.rec, t.rec.Modified, used)
	return p, nil
}
