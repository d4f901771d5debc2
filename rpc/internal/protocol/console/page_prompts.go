package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/textdiff"
)

const (
	promptsPerPage  = 50
	versionsPerPage = 20
	// promptDiffContext is the number of unchanged lines around a change, and maxPromptDiffLines the most that are shown.
	promptDiffContext  = 3
	maxPromptDiffLines = 5000
)

func (c *console) prompts() graphgrpc.PromptServiceClient {
	return graphgrpc.NewPromptServiceClient(c.cfg.Conn)
}

func promptLink(p *pb.Prompt) string {
	return "prompt?" + url.Values{"name": {p.GetName()}, "version": {p.GetTemplateVersion()}}.Encode()
}

// usageByGroup returns the rows of a report with one dimension.
func (c *console) usageByGroup(v *visit, dimension string, template *string) (map[string]*pb.UsageRow, error) {
	reply, err := c.usage.Usage(v.ctx, &pb.UsageRequest{
		GroupBy: []string{dimension}, Template: template, ExcludeEnvironment: stored.ExperimentEnvironment, Limit: 10_000,
	})
	if reply.GetTruncated() {
		v.noteCut("Usage is shown for only %s prompts or versions.", count(len(reply.Rows)))
	}
	rows := map[string]*pb.UsageRow{}
	for _, row := range reply.GetRows() {
		rows[row.Group[dimension]] = row
	}
	return rows, err
}

func (c *console) promptsPage(v *visit) error {
	v.Section = "prompts"
	list, err := c.prompts().ListPrompts(v.ctx, &pb.ListPromptsRequest{
		Name: v.Param("name"), Label: v.Param("label"), Tag: v.Param("tag"), IncludeTemplates: true,
		Limit: promptsPerPage, PageToken: v.Param("page"),
	})
	if err != nil {
		return err
	}
	var named, imported []*pb.PromptSummary
	for _, p := range list.Prompts {
		if p.Type == "template" && importedInstruction.MatchString(p.Name) {
			imported = append(imported, p)
		} else {
			named = append(named, p)
		}
	}
	usage, err := c.usageByGroup(v, "template", nil)
	return v.show("prompts", "Prompts", map[string]any{
		"List": list, "Named": named, "Imported": imported, "Usage": usage, "UsageProblem": problem(err),
	})
}

type promptView struct {
	*pb.ListPromptVersionsResponse
	Usage map[string]*pb.UsageRow
	// UsageProblem does not fail the page: a label must be movable while the usage index is rebuilt.
	UsageProblem string
	// Shown is compared with Base, which may be nil.
	Shown, Base *pb.Prompt
	Text        string
	Diff        []textdiff.Line
	Experiments runsView
}

func (c *console) promptPage(v *visit) (err error) {
	v.Section = "prompts"
	name, view := v.Param("name"), promptView{}
	view.ListPromptVersionsResponse, err = c.prompts().ListPromptVersions(v.ctx,
		&pb.ListPromptVersionsRequest{Name: name, Limit: versionsPerPage, PageToken: v.Param("page")})
	if err != nil {
		return err
	}
	v.readLocally()
	view.Shown, err = c.findVersion(v, view.Versions, v.Param("version"))
	if err != nil {
		return err
	}
	switch i := slices.Index(view.Versions, view.Shown); {
	case v.Param("base") != "":
		view.Base, err = c.findVersion(v, view.Versions, v.Param("base"))
	case i >= 0 && i+1 < len(view.Versions):
		view.Base = view.Versions[i+1]
	case view.Shown.Version > 1:
		view.Base, _ = c.findVersion(v, nil, fmt.Sprint(view.Shown.Version-1)) // it may have been deleted
	}
	if err != nil {
		return err
	}
	view.Experiments = c.experimentsOf(v, view.Shown)
	view.Text = promptText(view.Shown)
	view.Diff = textdiff.Lines(promptText(view.Base), view.Text, promptDiffContext)
	if more := len(view.Diff) - maxPromptDiffLines; more > 0 {
		view.Diff = append(view.Diff[:maxPromptDiffLines], textdiff.Line{Op: '@', Text: plural(more, "more line")})
	}
	view.Usage, err = c.usageByGroup(v, "template_version", &name)
	view.UsageProblem = problem(err)
	return v.show("prompt", name, view)
}

// SharesCalls reports whether another row shows the calls of a recorded template. Calls are counted by name and version,
// and a stored version takes precedence.
func (view promptView) SharesCalls(p *pb.Prompt) bool {
	return p.Version == 0 && slices.ContainsFunc(view.Versions, func(other *pb.Prompt) bool {
		return other.Version > 0 && other.TemplateVersion == p.TemplateVersion
	})
}

// findVersion returns the version with a number or an id, or for "" the first of the listed ones. A number means the stored
// version, and only without one a recorded template.
func (c *console) findVersion(v *visit, listed []*pb.Prompt, version string) (*pb.Prompt, error) {
	var template *pb.Prompt
	for _, p := range listed {
		switch {
		case version == "", version == p.Id, version == p.TemplateVersion && p.Version > 0:
			if version != p.Id && sharesNumber(p, listed) { // the server decides which one the number means
				return c.findVersion(v, nil, p.TemplateVersion)
			}
			return p, nil
		case version == p.TemplateVersion:
			template = cmp.Or(template, p)
		}
	}
	req := &pb.PromptRequest{Id: version}
	if number, err := strconv.ParseInt(version, 10, 32); err == nil {
		req = &pb.PromptRequest{Name: v.Param("name"), Version: new(int32(number))}
	}
	found, err := c.prompts().GetPrompt(v.ctx, req)
	if template != nil && (hasStatus(err, http.StatusNotFound) || hasStatus(err, http.StatusBadRequest)) {
		return template, nil
	}
	return found, err
}

// sharesNumber reports whether an import has brought a second version with the number of p.
func sharesNumber(p *pb.Prompt, listed []*pb.Prompt) bool {
	return p.Version > 0 && slices.ContainsFunc(listed, func(other *pb.Prompt) bool { return other != p && other.Version == p.Version })
}

func (c *console) labelPrompt(v *visit) (string, error) {
	p, err := c.findVersion(v, nil, v.Param("version"))
	if err != nil {
		return "", err
	}
	_, err = c.prompts().LabelPrompt(v.ctx, &pb.LabelPromptRequest{
		Name: p.Name, Version: p.Version, Labels: v.r.PostForm["label"], RemoveLabels: v.r.PostForm["remove"],
	})
	return promptLink(p), err
}

// revisePrompt creates a version from the form, with the model that it may have tried. It has no labels, so
// applications do not get it yet.
func (c *console) revisePrompt(v *visit) (string, error) {
	text, err := v.submittedPrompt()
	if err != nil {
		return "", err
	}
	name := v.Param("name")
	if v.field("name") != name {
		name = cmp.Or(v.trimmed("name"), name)
	}
	p, err := c.prompts().CreatePrompt(v.ctx, &pb.Prompt{
		Name: name, Type: v.field("type"), Text: text,
		ConfigJson: withModel(v.trimmed("config"), v.field("model"), c.models()), CommitMessage: v.field("message"),
	})
	return promptLink(p), err
}

// checkNewPrompt refuses the name of a prompt that exists, of which a form for a new one would create a version.
func (c *console) checkNewPrompt(v *visit, name string) error {
	_, err := c.prompts().GetPrompt(v.ctx, &pb.PromptRequest{Name: name, Label: new("latest")})
	if err == nil {
		return badRequest("A prompt named %.64q exists. Edit it under Prompts, or choose another name.", name)
	}
	if hasStatus(err, http.StatusNotFound) {
		return nil
	}
	return err
}

func (c *console) createPrompt(v *visit) (string, error) {
	if err := c.checkNewPrompt(v, v.trimmed("name")); err != nil {
		return "", err
	}
	return c.revisePrompt(v)
}

// editPrompt handles both forms of a prompt's page. They share its address, so that its links work after a refusal.
func (c *console) editPrompt(v *visit) (string, error) {
	if v.Submitted("text") || v.Submitted("role") {
		return c.revisePrompt(v)
	}
	return c.labelPrompt(v)
}
