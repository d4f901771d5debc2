package langfuse

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

func (a *API) promptRoutes() []route {
	return []route{
		{"POST /v2/prompts", a.createPrompt}, {"GET /v2/prompts", a.listPrompts},
		{"GET /v2/prompts/{name...}", a.getPrompt}, {"DELETE /v2/prompts/{name...}", a.deletePrompt},
		{"PATCH /v2/prompts/{name...}/versions/{version}", a.labelPrompt},
		{"POST /prompts", a.createPrompt}, {"GET /prompts", a.getPrompt}, // early releases of version 2
	}
}

func (a *API) prompts() graphgrpc.PromptServiceClient {
	return graphgrpc.NewPromptServiceClient(a.conn)
}

func (r *request) promptObject(p *pb.Prompt) object {
	var content any = p.GetText()
	if p.GetType() == "chat" {
		content = jsonValue(p.Text)
	}
	return object{
		"id": p.GetId(), "projectId": r.project, "name": p.GetName(), "version": p.GetVersion(), "type": p.GetType(),
		"prompt": content, "config": jsonValue(cmp.Or(p.GetConfigJson(), "{}")),
		"labels": append([]string{}, p.GetLabels()...), "tags": append([]string{}, p.GetTags()...),
		"commitMessage": orNull(p.GetCommitMessage()), "createdBy": cmp.Or(p.GetWrittenBy(), "API"),
		"createdAt": timeOf(p.GetCreatedAt()), "updatedAt": timeOf(p.GetCreatedAt()),
		"isActive": slices.Contains(p.GetLabels(), "production"), // for clients that are older than labels
	}
}

func (a *API) createPrompt(r *request) (any, error) {
	var body struct {
		Name, Type, CommitMessage string
		Prompt                    any
		Config                    *json.RawMessage
		Labels, Tags              []string
		IsActive                  bool
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	req := &pb.Prompt{
		Name: body.Name, Type: body.Type, CommitMessage: body.CommitMessage, Labels: body.Labels,
		Tags: body.Tags, ClearTags: body.Tags != nil,
	}
	if body.Config != nil {
		req.ConfigJson = strings.ToValidUTF8(string(*body.Config), "\ufffd")
	}
	if body.IsActive {
		req.Labels = append(req.Labels, "production")
	}
	if err := setPromptContent(req, body.Prompt); err != nil {
		return nil, err
	}
	p, err := a.prompts().CreatePrompt(r.ctx, req)
	return withStatus{http.StatusCreated, r.promptObject(p)}, err
}

func setPromptContent(req *pb.Prompt, content any) error {
	if text, ok := content.(string); ok && req.Type != "chat" {
		req.Text = text
		return nil
	}
	messages, ok := content.([]any)
	if !ok || req.Type == "text" {
		return graph.Invalidf("prompt", "must be a string for the type text, and a list of messages for chat")
	}
	req.Type, req.Text = cmp.Or(req.Type, "chat"), "[]"
	for i, m := range messages {
		fields, _ := m.(object)
		if fields["type"] == "chatmessage" || fields["type"] == "message" { // the SDKs' marker, which providers refuse
			delete(fields, "type")
		}
		converted, err := structpb.NewStruct(fields)
		if err != nil {
			return graph.Invalidf(fmt.Sprintf("prompt[%d]", i), "%.200v", err)
		}
		req.Messages = append(req.Messages, converted)
	}
	return nil
}

// selectPrompt reads the parameters `version` and `label`.
func selectPrompt(name string, parameters url.Values) (*pb.PromptRequest, error) {
	req := &pb.PromptRequest{Name: name}
	if !utf8.ValidString(name + parameters.Get("label")) {
		return nil, graph.Invalidf("name", "and label must be valid UTF-8")
	}
	if label := parameters.Get("label"); label != "" {
		req.Label = &label
	}
	if version := parameters.Get("version"); version != "" {
		number, err := strconv.ParseInt(version, 10, 32)
		if err != nil {
			return nil, graph.Invalidf("version", "must be a whole number")
		}
		req.Version = new(int32(number))
	}
	return req, nil
}

func (a *API) getPrompt(r *request) (any, error) {
	req, err := selectPrompt(cmp.Or(r.path("name"), r.query.Get("name")), r.query)
	if err != nil {
		return nil, err
	}
	// It passes on NOT_FOUND, so that this route answers 404 for a missing included prompt too.
	get := func(req *pb.PromptRequest) (*pb.Prompt, error) { return a.prompts().GetPrompt(r.ctx, req) }
	p, err := get(req)
	if err == nil && r.query.Get("resolve") != "false" {
		err = prompt.Resolve(p, get)
	}
	return r.promptObject(p), err
}

// addPromptID gives an observation the id of the version that it names, if that is stored here.
func (a *API) addPromptID(r *request, o object) error {
	name, _ := o["promptName"].(string)
	version, _ := o["promptVersion"].(json.RawMessage)
	req, invalid := selectPrompt(name, url.Values{"version": {string(version)}})
	if invalid != nil || req.Version == nil {
		return nil
	}
	if name == "" || len(name) > graph.MaxNameBytes || strings.ContainsFunc(name, unicode.IsControl) {
		return nil
	}
	p, err := a.prompts().GetPrompt(r.ctx, req)
	if isNotFound(err) {
		return nil
	}
	o["promptId"] = p.GetId()
	return err
}

func (a *API) labelPrompt(r *request) (any, error) {
	var body struct{ NewLabels []string }
	req, err := selectPrompt(r.path("name"), url.Values{"version": {r.path("version")}})
	if err != nil {
		return nil, err
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	p, err := a.prompts().LabelPrompt(r.ctx, &pb.LabelPromptRequest{Name: req.Name, Version: req.GetVersion(), Labels: body.NewLabels})
	return r.promptObject(p), err
}

func (a *API) deletePrompt(r *request) (any, error) {
	req, err := selectPrompt(r.path("name"), r.query)
	if err != nil {
		return nil, err
	}
	selectsAll := req.Version == nil && req.Label == nil
	if selectsAll && (r.query.Has("version") || r.query.Has("label")) {
		return nil, graph.Invalidf("version", "or label is empty: leave both out to delete all versions")
	}
	_, err = a.prompts().DeletePrompt(r.ctx, req)
	return withStatus{http.StatusNoContent, nil}, err
}

// matchingPrompts returns all prompts that pass the filters of a list, by name.
func (a *API) matchingPrompts(r *request) (all []*pb.PromptSummary, _ error) {
	from, fromErr := r.time("fromUpdatedAt")
	to, toErr := r.time("toUpdatedAt")
	if err := cmp.Or(fromErr, toErr); err != nil {
		return nil, err
	}
	req := &pb.ListPromptsRequest{Name: r.query.Get("name"), Label: r.query.Get("label"), Tag: r.query.Get("tag"), Limit: maxLimit}
	for reply, err := range paging.Pages(r.ctx, a.prompts().ListPrompts, req) {
		if err != nil {
			return nil, err
		}
		for _, p := range reply.Prompts {
			if updated := p.UpdatedAt.AsTime(); !updated.Before(from.AsTime()) && (to == nil || updated.Before(to.AsTime())) {
				all = append(all, p)
			}
		}
	}
	slices.SortFunc(all, func(a, b *pb.PromptSummary) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

func (a *API) listPrompts(r *request) (any, error) {
	page, err := r.page()
	if err != nil {
		return nil, err
	}
	all, err := a.matchingPrompts(r)
	if err != nil {
		return nil, err
	}
	items, label := []object{}, r.query.Get("label")
	for _, p := range all[min(len(all), page.offset()):min(len(all), page.offset()+page.limit)] {
		last := p.Labels[cmp.Or(label, "latest")]
		version, err := a.prompts().GetPrompt(r.ctx, &pb.PromptRequest{Name: p.Name, Version: &last})
		if err != nil && !isNotFound(err) {
			return nil, err
		}
		if label != "" { // the filter selects versions
			p.Versions = []int32{last}
			maps.DeleteFunc(p.Labels, func(_ string, on int32) bool { return on != last })
		}
		items = append(items, object{
			"name": p.Name, "type": p.Type, "versions": p.Versions, "labels": slices.Sorted(maps.Keys(p.Labels)),
			"tags": append([]string{}, p.Tags...), "lastUpdatedAt": timeOf(p.UpdatedAt),
			"lastConfig": jsonValue(cmp.Or(version.GetConfigJson(), "{}")),
		})
	}
	return page.reply(items, len(all)), nil
}
