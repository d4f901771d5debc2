package console

// This file has the judges of the Scores page: the score rules, and the form that estimates and starts one.

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// estimatedTraces is how many of the newest traces stand for the future ones.
const estimatedTraces = 20

type judgesPanel struct {
	Rules    []ruleRow
	Warnings []string
	// Models is empty if the server has no evaluation endpoint.
	Models []string
	// Estimate is nil until the form is sent, or if Problem says why there is none.
	Estimate *ruleEstimate
	Problem  string
	// Replaces is true if the form names an existing rule.
	Replaces bool
}

type ruleRow struct{ *pb.ScoreRule }

// Traces describes the sample and the selection.
func (r ruleRow) Traces() string {
	text := rate(r.Sample) + " of traces"
	filters := &pb.ListTracesRequest{}
	proto.Merge(filters, r.Selection)
	if filters.ExcludeEnvironment == stored.ExperimentEnvironment {
		filters.ExcludeEnvironment = ""
	}
	if proto.Size(filters) > 0 {
		encoded := protojson.MarshalOptions{UseProtoNames: true}.Format(filters)
		text += " with " + encoded[1:len(encoded)-1]
	}
	return text
}

// Spent returns the tokens, and the cost if the model has a price.
func (r ruleRow) Spent() string {
	s := r.GetStatus()
	text := plural(s.GetInputTokens()+s.GetOutputTokens(), "token")
	if s.GetCost() > 0 {
		text += ", " + amount(s.Cost) + " " + s.Currency
	}
	return text
}

type ruleEstimate struct {
	// Digest identifies the estimated rule.
	Digest string
	// IsFree is true for a check, and OfSessions for a judge of conversations.
	IsFree, OfSessions bool
	// Examined counts the traces behind PerThousand and PerDay. Recent counts those of the last 24 hours.
	Examined, Recent    int64
	PerThousand, PerDay spending
	TokensLeft          int64
	Warnings            []string
}

// judges returns nil unless the visitor may manage rules.
func (c *console) judges(v *visit) *judgesPanel {
	if !v.Can("admin") {
		return nil
	}
	reply, err := graphgrpc.NewScoreServiceClient(c.cfg.Conn).ListRules(v.quietCtx(), &pb.ListScoreRulesRequest{})
	panel := &judgesPanel{Warnings: reply.GetWarnings(), Models: c.models()}
	if err != nil {
		panel.Warnings = []string{"The judges are not shown: " + problem(err)}
	}
	for _, rule := range reply.GetRules() {
		panel.Rules = append(panel.Rules, ruleRow{rule})
	}
	if v.Submitted("judge") && len(v.TrafficJudges(panel.Models)) > 0 {
		panel.Estimate, err = c.estimateRule(v)
		panel.Problem = problem(err)
		panel.Replaces = slices.ContainsFunc(panel.Rules, func(r ruleRow) bool { return r.Name == v.trimmed("judge") })
	}
	return panel
}

// Stopped says which rules score nothing now, and why.
func (p *judgesPanel) Stopped() (reasons []string) {
	if p == nil || len(p.Rules) == 0 {
		return nil
	}
	for _, warning := range p.Warnings {
		reasons = append(reasons, "Judging has stopped: "+warning)
	}
	for _, rule := range p.Rules {
		if s := rule.GetStatus(); s.GetFailing() {
			reasons = append(reasons, fmt.Sprintf("The judge %s has stopped, with %s waiting: %s", rule.Name, plural(s.Backlog, "trace"), s.LastError))
		}
	}
	return reasons
}

// typedRule returns the rule of the form. If that exists, it keeps what the form has no value for.
func (c *console) typedRule(v *visit) (*pb.ScoreRule, error) {
	percent, err := strconv.ParseFloat(strings.Trim(v.field("percent"), " %"), 64)
	sample := percent / 100
	if inRange := sample > 0 && sample <= 1; err != nil || !inRange {
		return nil, badRequest("The percentage of traces must be above 0, and at most 100.")
	}
	if v.trimmed("judge") == "" {
		return nil, badRequest("Name a judge: relevance, faithfulness, or one of your prompts.")
	}
	rule := &pb.ScoreRule{
		Judge: v.trimmed("judge"), Model: v.field("model"), Sample: sample,
		Selection: &pb.ListTracesRequest{ExcludeEnvironment: stored.ExperimentEnvironment},
	}
	list, err := graphgrpc.NewScoreServiceClient(c.cfg.Conn).ListRules(v.ctx, &pb.ListScoreRulesRequest{})
	for _, running := range list.GetRules() {
		if running.Name == rule.Judge {
			rule.Selection = running.Selection
			rule.SettleMs = running.SettleMs
			rule.MaxWaitMs = running.MaxWaitMs
		}
	}
	if environment := v.trimmed("only_environment"); environment != "" {
		rule.Selection.Environment = &environment
		rule.Selection.ExcludeEnvironment = ""
	}
	return rule, err
}

// estimateRule extrapolates from a dry run on the newest selected traces.
func (c *console) estimateRule(v *visit) (*ruleEstimate, error) {
	rule, err := c.typedRule(v)
	if err != nil {
		return nil, err
	}
	ids, recent, err := c.recentTraces(v, rule.Selection)
	if err != nil {
		return nil, err
	}
	e := &ruleEstimate{Digest: digestOf(rule), Examined: int64(len(ids)), Recent: recent, IsFree: slices.Contains(v.Checks(), rule.Judge)}
	if len(ids) == 0 {
		return e, nil
	}
	score := scoreOptions(rule.Judge, "", ids)
	score.IgnoreScores = true // these traces stand for future ones, which have no score and have finished
	score.MaxWait = 0
	dryRun := c.estimateCost(v, &plan{tasks: []Task{{Model: rule.Model, Score: score}}})
	if dryRun.Problem != "" {
		return nil, badRequest("%s", dryRun.Problem)
	}
	report := dryRun.Reports[0]
	e.OfSessions = report.Score.OfSessions
	perTrace := rule.Sample / float64(len(ids))
	e.PerThousand = dryRun.Reports.Spending().times(1000 * perTrace)
	e.PerDay = dryRun.Reports.Spending().times(float64(recent) * perTrace)
	e.TokensLeft = dryRun.TokensLeft
	for _, warning := range report.Warnings {
		e.Warnings = append(e.Warnings, warning.Text)
	}
	for _, reason := range report.Score.SkipReasons {
		e.Warnings = append(e.Warnings, fmt.Sprintf("The judge would skip some traces: %s.", reason))
	}
	return e, nil
}

// recentTraces returns the ids of the newest selected traces, and the count of the last 24 hours.
func (c *console) recentTraces(v *visit, selected *pb.ListTracesRequest) (ids []string, lastDay int64, err error) {
	traces := graphgrpc.NewTraceServiceClient(c.cfg.Conn)
	req := proto.CloneOf(selected)
	req.Limit = estimatedTraces
	req.WithoutContent = true
	newest, err := traces.ListTraces(v.ctx, req)
	if err != nil {
		return nil, 0, err
	}
	for _, trace := range newest.Traces {
		ids = append(ids, trace.TraceId)
	}
	req.Limit = 1
	req.WithTotal = true
	req.After = timestamppb.New(time.Now().Add(-24 * time.Hour))
	counted, err := traces.ListTraces(v.ctx, req)
	return ids, counted.GetTotal(), err
}

func (s spending) times(factor float64) spending {
	scale := func(n int64) int64 { return int64(math.Round(float64(n) * factor)) }
	return spending{evaluate.Totals{
		Calls: int(scale(int64(s.Calls))), Unpriced: int(scale(int64(s.Unpriced))),
		InputTokens: scale(s.InputTokens), OutputTokens: scale(s.OutputTokens), Cost: new(s.Amount() * factor), Currency: s.Currency,
	}}
}

// ruleForm handles the buttons of the judges. Without `start` or `stop`, it shows the estimate.
func (c *console) ruleForm(v *visit) error {
	if err := v.needsRole("admin"); err != nil {
		return err
	}
	switch {
	case v.Submitted("start"):
		return submit(c.startRule, c.scoresPage)(v)
	case v.Submitted("stop"):
		return submit(c.stopRule, c.scoresPage)(v)
	}
	return c.scoresPage(v)
}

func (c *console) startRule(v *visit) (string, error) {
	rule, err := c.typedRule(v)
	if err != nil {
		return "", err
	}
	if v.field("estimated") != digestOf(rule) {
		return "", errEstimateOutdated
	}
	_, err = graphgrpc.NewScoreServiceClient(c.cfg.Conn).SetRule(v.ctx, rule)
	return "scores", err
}

func (c *console) stopRule(v *visit) (string, error) {
	_, err := graphgrpc.NewScoreServiceClient(c.cfg.Conn).DeleteRule(v.ctx, &pb.DeleteScoreRuleRequest{Name: v.field("stop")})
	return "scores", err
}
