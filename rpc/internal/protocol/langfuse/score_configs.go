package langfuse

// This file serves score definitions as score configs.

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A configBody creates or updates a config. Direction, Threshold and Good are additions of this server.
type configBody struct {
	DataType                      string
	Name, Description, Direction  *string
	MinValue, MaxValue, Threshold *float64
	IsArchived                    *bool
	Categories                    []struct {
		Label string
		Value *float64
		Good  *bool
	}
}

// definitions returns those of the tenant, which a request reads once.
func (a *API) definitions(r *request) (_ []*pb.ScoreDefinition, err error) {
	if r.definitions == nil {
		r.definitions, err = a.scores().ListDefinitions(r.ctx, &pb.ListScoreDefinitionsRequest{})
	}
	return r.definitions.GetDefinitions(), err
}

// findConfig returns the definition with a config id, or nil.
func (a *API) findConfig(r *request, id string) (*pb.ScoreDefinition, error) {
	if id == "" {
		return nil, nil
	}
	all, err := a.definitions(r)
	at := slices.IndexFunc(all, func(d *pb.ScoreDefinition) bool { return d.ConfigId == id })
	if at < 0 {
		return nil, err
	}
	return all[at], nil
}

func presentConfig(d *pb.ScoreDefinition, project string) object {
	var categories []object
	for _, l := range d.Labels {
		categories = append(categories, object{"label": l.Label, "value": categoryValue(d, l), "good": l.Good})
	}
	if d.DataType == "boolean" {
		categories = []object{{"label": "True", "value": 1}, {"label": "False", "value": 0}}
	}
	return object{
		"id": d.ConfigId, "projectId": project, "name": d.Name, "dataType": strings.ToUpper(scoring.DataType(d)), "isArchived": d.Archived,
		"minValue": d.Min, "maxValue": d.Max, "categories": categories, "description": orNull(d.Description),
		"direction": orNull(d.Direction), "threshold": d.Threshold, "createdAt": timeOf(d.CreatedAt), "updatedAt": timeOf(d.UpdatedAt),
	}
}

// categoryValue returns the number of a label, or else its position.
func categoryValue(d *pb.ScoreDefinition, l *pb.ScoreLabel) float64 {
	return *cmp.Or(l.Value, new(float64(slices.Index(d.Labels, l))))
}

func (a *API) listConfigs(r *request) (any, error) {
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	all, err := a.definitions(r)
	items := []object{}
	for _, d := range all[min(len(all), p.offset()):min(len(all), p.end())] {
		items = append(items, presentConfig(d, r.project))
	}
	return p.reply(items, len(all)), err
}

func (a *API) getConfig(r *request) (any, error) {
	d, err := a.findConfig(r, r.path("id"))
	if d == nil {
		return nil, cmp.Or(err, notFound("Score config not found: %.200s", r.path("id")))
	}
	return presentConfig(d, r.project), nil
}

// createConfig replaces a definition with the same name, but keeps what Langfuse's clients cannot state.
func (a *API) createConfig(r *request) (any, error) {
	var body configBody
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Name == nil || body.DataType == "" {
		return nil, graph.Invalidf("name", "and dataType are required")
	}
	all, err := a.definitions(r)
	if err != nil {
		return nil, err
	}
	d := &pb.ScoreDefinition{DataType: strings.ToLower(body.DataType)}
	for _, earlier := range all {
		if earlier.Name == *body.Name {
			d.Direction = earlier.Direction
			d.Threshold = earlier.Threshold
			d.Labels = earlier.Labels
		}
	}
	if body.Categories == nil {
		d.Labels = nil
	}
	return a.saveConfig(r, d, body)
}

func (a *API) updateConfig(r *request) (any, error) {
	var body configBody
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	d, err := a.findConfig(r, r.path("id"))
	if d == nil {
		return nil, cmp.Or(err, notFound("Score config not found: %.200s", r.path("id")))
	}
	return a.saveConfig(r, d, body)
}

// saveConfig stores a definition with the members that a body sets.
func (a *API) saveConfig(r *request, d *pb.ScoreDefinition, body configBody) (any, error) {
	d.Name = *cmp.Or(body.Name, &d.Name)
	d.Description = *cmp.Or(body.Description, &d.Description)
	d.Direction = *cmp.Or(body.Direction, &d.Direction)
	d.Archived = *cmp.Or(body.IsArchived, &d.Archived)
	d.Min = cmp.Or(body.MinValue, d.Min)
	d.Max = cmp.Or(body.MaxValue, d.Max)
	d.Threshold = cmp.Or(body.Threshold, d.Threshold)
	var labels []*pb.ScoreLabel
	for _, c := range body.Categories {
		wasGood := scoring.Label(d, c.Label).GetGood()
		labels = append(labels, &pb.ScoreLabel{Label: c.Label, Value: c.Value, Good: *cmp.Or(c.Good, &wasGood)})
	}
	if body.Categories != nil {
		d.Labels = labels
	}
	switch isCategorical := scoring.DataType(d) == "categorical"; {
	case isCategorical && len(d.Labels) == 0:
		return nil, graph.Invalidf("categories", "is required for the data type CATEGORICAL")
	case !isCategorical && len(labels) > 0:
		return nil, graph.Invalidf("categories", "needs the data type CATEGORICAL")
	}
	saved, err := a.scores().SetDefinition(r.ctx, d)
	if err != nil {
		return nil, err
	}
	return presentConfig(saved, r.project), nil
}

// applyConfig gives a score the data type of its config, and checks it. The id of an unknown config is stored unchecked.
func (a *API) applyConfig(r *request, s *pb.Score) error {
	d, err := a.findConfig(r, s.ConfigId)
	if d == nil {
		return err
	}
	dataType := scoring.DataType(d)
	s.DataType = cmp.Or(strings.ToLower(s.DataType), dataType)
	number, isNumber := s.Value.AsInterface().(float64)
	if isNumber && dataType == "categorical" {
		if at := slices.IndexFunc(d.Labels, func(l *pb.ScoreLabel) bool { return categoryValue(d, l) == number }); at >= 0 {
			s.Value = structpb.NewStringValue(d.Labels[at].Label)
		}
	}
	switch {
	case s.Name != d.Name || s.DataType != dataType:
		return graph.Invalidf("configId", "is for %s scores with the name %q", dataType, d.Name)
	case isNumber && !scoring.InRange(d, number):
		return graph.Invalidf("value", "%g is outside the range of the config %q", number, d.Name)
	case dataType == "categorical" && scoring.Label(d, s.Value.GetStringValue()) == nil:
		return graph.Invalidf("value", "is not a category of the config %q", d.Name)
	}
	return nil
}

// addCategoryValue gives a presented score the number that its config has for its label.
func (a *API) addCategoryValue(r *request, score object) error {
	id, _ := score["configId"].(string)
	label, _ := score["stringValue"].(string)
	d, err := a.findConfig(r, id)
	if l := scoring.Label(d, label); l != nil {
		score["value"] = categoryValue(d, l)
	}
	return err
}
