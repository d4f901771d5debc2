package console

// This file serves the page of a tenant's score definitions, prices and keys.

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

type settingsView struct {
	Definitions scoreDefinitions
	Prices      *pb.PriceTable
	Keys        []*pb.ApiKey
	// Definition and Price are those that the address opens for editing, or else empty.
	Definition *pb.ScoreDefinition
	Price      *pb.ModelPrice
	// NewKey is set only in the reply to the form that created it.
	NewKey *pb.CreateKeyResponse
}

// Number formats an optional number with all its digits.
func (settingsView) Number(n *float64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatFloat(*n, 'f', -1, 64)
}

// Labels returns the labels of the edited definition, one to a line.
func (s settingsView) Labels(onlyGood bool) string { return labelLines(s.Definition, onlyGood) }

func labelLines(d *pb.ScoreDefinition, onlyGood bool) string {
	var lines []string
	for _, l := range d.Labels {
		if l.Good || !onlyGood {
			lines = append(lines, l.Label)
		}
	}
	return asField(strings.Join(lines, "\n"))
}

func (c *console) settingsPage(v *visit) (err error) {
	v.Section = "settings"
	var view settingsView
	view.NewKey, _ = v.Data.(*pb.CreateKeyResponse)
	view.Definitions, err = v.definitions()
	if err != nil {
		return err
	}
	view.Prices, err = c.usage.ListPrices(v.ctx, &pb.ListPricesRequest{})
	if err != nil {
		return err
	}
	view.Definition = cmp.Or(view.Definitions[v.Param("score")], &pb.ScoreDefinition{})
	view.Price = cmp.Or(ownPrice(view.Prices, v.Param("model")), &pb.ModelPrice{})
	if v.Can("admin") {
		list, err := c.keys.List(v.ctx, &pb.ListKeysRequest{Tenant: v.Who.GetTenant()})
		if err != nil {
			return err
		}
		view.Keys = list.Keys
	}
	return v.show("settings", "Settings", view)
}

// saveDefinition changes the definition that the address names, or adds one.
func (c *console) saveDefinition(v *visit) (string, error) {
	scores := graphgrpc.NewScoreServiceClient(c.cfg.Conn)
	name := cmp.Or(v.Param("score"), v.trimmed("name"))
	if v.Submitted("remove") {
		_, err := scores.DeleteDefinition(v.ctx, &pb.DeleteScoreDefinitionRequest{Name: name})
		return "settings", err
	}
	defined, err := v.definitions()
	if err != nil {
		return "", err
	}
	if defined[name] != nil && v.Param("score") == "" {
		return "", &pageError{http.StatusConflict, "This score is already defined. Select its name to edit it."}
	}
	d := cmp.Or(proto.CloneOf(defined[name]), &pb.ScoreDefinition{Name: name})
	d.DataType = v.field("data_type")
	d.Direction = v.field("direction")
	d.Description = v.field("description")
	d.Archived = v.Submitted("archived")
	err = cmp.Or(v.readNumber("min", &d.Min), v.readNumber("max", &d.Max), v.readNumber("threshold", &d.Threshold), readLabels(v, d))
	if err != nil {
		return "", err
	}
	_, err = scores.SetDefinition(v.ctx, d)
	return "settings", err
}

// readLabels replaces the labels of a definition if the user has changed them. The server keeps their numbers.
func readLabels(v *visit, d *pb.ScoreDefinition) error {
	if v.field("labels") == labelLines(d, false) && v.field("good") == labelLines(d, true) {
		return nil
	}
	const maxLabelBytes = 8 << 10 // as much as a whole definition may have
	if max(len(v.field("labels")), len(v.field("good"))) > maxLabelBytes {
		return badRequest("The labels have more than %d bytes.", maxLabelBytes)
	}
	all := v.lines("labels")
	good := v.lines("good")
	for _, label := range good {
		if !slices.Contains(all, label) {
			return badRequest("The good label %.60q is not among the labels.", label)
		}
	}
	d.Labels = nil
	for _, label := range all {
		d.Labels = append(d.Labels, &pb.ScoreLabel{Label: label, Good: slices.Contains(good, label)})
	}
	return nil
}

func ownPrice(table *pb.PriceTable, model string) *pb.ModelPrice {
	for _, p := range table.Prices {
		if strings.EqualFold(p.Model, model) {
			return p
		}
	}
	return nil
}

// savePrice changes the price that the address names, or adds one. Its tiers stay.
func (c *console) savePrice(v *visit) (string, error) {
	model := cmp.Or(v.Param("model"), v.trimmed("model"))
	if v.Submitted("remove") {
		return c.updatePrices(v, &pb.UpdatePricesRequest{Remove: []string{model}})
	}
	table, err := c.usage.ListPrices(v.ctx, &pb.ListPricesRequest{})
	if err != nil {
		return "", err
	}
	earlier := ownPrice(table, model)
	if earlier != nil && v.Param("model") == "" {
		return "", &pageError{http.StatusConflict, "This model already has a price. Select its name to edit it."}
	}
	p := cmp.Or(earlier, &pb.ModelPrice{Model: model})
	err = cmp.Or(v.readNumber("input", &p.Input), v.readNumber("output", &p.Output), v.readNumber("cached_input", &p.CachedInput),
		v.readNumber("cache_creation", &p.CacheCreation), v.readNumber("cache_creation_hour", &p.CacheCreationHour),
		v.readNumber("per_call", &p.PerCall), v.readNumber("per_web_search", &p.PerWebSearch))
	if err != nil {
		return "", err
	}
	return c.updatePrices(v, &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{p}})
}

func (c *console) savePricing(v *visit) (string, error) {
	return c.updatePrices(v, &pb.UpdatePricesRequest{Defaults: v.field("defaults"), Currency: v.trimmed("currency")})
}

func (c *console) updatePrices(v *visit, req *pb.UpdatePricesRequest) (string, error) {
	_, err := c.usage.UpdatePrices(v.ctx, req)
	return "settings#prices", err
}

// createKey leaves the key in visit.Data. It does not redirect, because the secret must not be in an address.
func (c *console) createKey(v *visit) (string, error) {
	req := &pb.CreateKeyRequest{Role: v.field("role"), Description: v.trimmed("purpose")}
	if text := v.trimmed("days"); text != "" {
		days, err := strconv.ParseUint(text, 10, 16)
		if err != nil || days == 0 {
			return "", badRequest("A key expires after 1 to 65,535 days, not %.40q.", text)
		}
		req.ExpiresAt = timestamppb.New(time.Now().AddDate(0, 0, int(days)))
	}
	key, err := c.keys.Create(v.ctx, req)
	if err != nil {
		return "", err
	}
	v.Data = key
	v.Notice = &reference{"settings", "Done", "Copy the key now. It is not shown again."}
	return "", nil
}

func (c *console) revokeKey(v *visit) (string, error) {
	_, err := c.keys.Revoke(v.ctx, &pb.RevokeKeyRequest{Id: v.r.PathValue("id")})
	return "settings#keys", err
}
