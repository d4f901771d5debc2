package console

// This file has what the pages that call a model share: the estimate, the start, the progress and the stop.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

// quickWork is how long a form waits for its work, so that a quick result needs no second request.
const quickWork = time.Second

var errEstimateOutdated = &pageError{http.StatusConflict, "Nothing was started, because the settings have changed. Check the new estimate first."}

// A planner reads a page's records with the visitor's credential, and turns its form, or the defaults, into tasks.
type planner func(*visit) (*plan, error)

// A plan is the data of such a page.
type plan struct {
	template, title string
	// auditMethod and nodeIDs describe the work in the audit log.
	auditMethod string
	nodeIDs     []string
	// subject has the records that a result may quote. A result is shown only while they are unchanged.
	subject []any
	// tasks is empty while the form is incomplete, or invalid says what is wrong with it.
	tasks   []Task
	invalid error
	// conclude, if set, is called when the work has finished, and may return a page to show instead.
	conclude func(*workState) (next string)
	// commandFor, if set, gives Command once the reports of the estimate or of the work are known.
	commandFor func(taskReports) string

	Form    any
	Command string
	// CommandNote says what the page does and the command cannot.
	CommandNote string
	// Models is empty if the server has no evaluation endpoint.
	Models []string
	Model  string
	// IsFree is true if the tasks call no model.
	IsFree   bool
	Warnings []string
	Estimate *estimate
	Work     *workState
	// Others is the tenant's other running work.
	Others []*work
}

// Page names the page that the plan belongs to.
func (p *plan) Page() string { return p.template }

type estimate struct {
	Reports    taskReports
	Problem    string
	TokensLeft int64
	// Digest identifies the estimated tasks.
	Digest string
}

func digestOf(values ...any) string {
	text, _ := json.Marshal(values) // they come from forms and from stored JSON
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16])
}

func (p *plan) lacksEndpoint() bool { return len(p.Models) == 0 && !p.IsFree }

func (p *plan) digest() string { return digestOf(p.tasks, p.subject) }

// models returns those that pages may call.
func (c *console) models() []string {
	return c.cfg.Evaluation.Models()
}

// newPlan selects the form's model, or else the first preferred one that is allowed.
func (c *console) newPlan(v *visit, template, title string, preferred ...string) *plan {
	p := &plan{template: template, title: title, Models: c.models()}
	p.Model = p.chooseModel(v.field("model"), cmp.Or(p.Models...), preferred...)
	return p
}

// FormPage returns the address of this page without its work, relative to Base.
func (v *visit) FormPage() string {
	query := v.r.URL.Query()
	query.Del("work")
	query.Del("node")
	return path.Base(v.r.URL.Path) + "?" + query.Encode()
}

// planPage shows a form with its estimate, or with the work that it started.
func (c *console) planPage(makePlan planner) func(*visit) error {
	return func(v *visit) error {
		if v.Param("work") != "" {
			return c.workPage(v, makePlan)
		}
		p, err := makePlan(v)
		if err != nil {
			return err
		}
		return c.showPlan(v, p)
	}
}

func (c *console) showPlan(v *visit, p *plan) error {
	if !v.Can("writer") || p.lacksEndpoint() {
		return p.show(v, "no_model")
	}
	p.Others = selectWork(c.work.of(v.Who.GetTenant()), func(w *work) bool { return w.isRunning() && w.id != v.Param("work") })
	if p.invalid != nil {
		p.Estimate = &estimate{Problem: problem(p.invalid)}
	} else if len(p.tasks) > 0 {
		p.Estimate = c.estimateCost(v, p)
	}
	return p.show(v, p.template)
}

func (p *plan) show(v *visit, template string) error {
	var reports taskReports
	if p.Estimate != nil {
		reports = p.Estimate.Reports
	} else if p.Work != nil {
		reports = p.Work.Reports
	}
	if p.commandFor != nil {
		p.Command = p.commandFor(reports)
	}
	return v.show(template, p.title, p)
}

func (c *console) estimateCost(v *visit, p *plan) *estimate {
	account, err := c.cfg.Evaluation.ForConsole(v.ctx, v.Who.GetTenant())
	if err != nil {
		return &estimate{Problem: problem(err)}
	}
	budget, err := account.Budget(v.ctx)
	if err != nil {
		return &estimate{Problem: problem(err)}
	}
	for i := range p.tasks {
		p.tasks[i].options.Account = account
		p.tasks[i].options.DryRun = true
	}
	reports, err := c.runTasks(v.ctx, p.tasks)
	if v.ctx.Err() != nil {
		return &estimate{Problem: "The estimate takes too long for a page. Use the command below."}
	}
	e := &estimate{Reports: reports, Problem: problem(err), TokensLeft: max(0, budget.Limit-budget.Used)}
	if len(reports) == len(p.tasks) {
		e.Digest = p.digest()
	}
	return e
}

func (c *console) findWork(v *visit) (*work, error) {
	if err := v.needsRole("writer"); err != nil {
		return nil, err
	}
	for _, w := range c.work.of(v.Who.GetTenant()) {
		if w.id == v.Param("work") && w.page == v.FormPage() {
			return w, nil
		}
	}
	if node := v.Param("node"); node != c.cfg.NodeID {
		const format = "This work was started on node %.64q, and you have reached node %q. " +
			"Open the same path there, or enable sticky sessions in your load balancer."
		return nil, &pageError{http.StatusMisdirectedRequest, fmt.Sprintf(format, node, c.cfg.NodeID)}
	}
	return nil, &pageError{http.StatusNotFound, "This result has expired, or the node has restarted. The results of a run remain under Datasets."}
}

func (c *console) workPage(v *visit, makePlan planner) error {
	w, err := c.findWork(v)
	if err != nil {
		return err
	}
	state := w.state()
	if v.unchanged(digestOf(state.Running, state.Progress)) {
		return nil
	}
	v.r.PostForm = w.form
	p, err := makePlan(v)
	if err == nil && digestOf(p.subject) != w.subject {
		err = &pageError{http.StatusNotFound, "This result was discarded, because its records have been changed or erased."}
	}
	if hasStatus(err, http.StatusNotFound) {
		c.work.remove(w.id)
	}
	if err != nil {
		return err
	}
	if p.conclude != nil && !state.Running {
		if next := p.conclude(state); next != "" {
			return v.redirect(v.Base + next)
		}
	}
	p.Work = state
	if !p.isOneCall() {
		p.tasks = nil // another estimate would be slow, and soon outdated
	}
	return c.showPlan(v, p)
}

func (p *plan) isOneCall() bool { return len(p.tasks) == 1 && p.tasks[0].Replay != nil }

// planForm handles the buttons of a plan's page. Without `start` or `stop`, it renews the estimate.
func (c *console) planForm(makePlan planner) func(*visit) error {
	page := c.planPage(makePlan)
	start := func(v *visit) (string, error) { return c.startWork(v, makePlan) }
	return func(v *visit) error {
		switch {
		case v.Submitted("start"):
			return submitRepeatable(start, page)(v)
		case v.Submitted("stop"):
			return submit(c.stopWork, page)(v)
		}
		return page(v)
	}
}

func (c *console) stopWork(v *visit) (string, error) {
	w, err := c.findWork(v)
	if err != nil {
		return "", err
	}
	w.stop()
	awaitBriefly(w)
	return w.Link, nil
}

func awaitBriefly(w *work) {
	select {
	case <-w.done:
	case <-time.After(quickWork):
	}
}

func (c *console) startWork(v *visit, makePlan planner) (string, error) {
	launch, err := c.cfg.AuthorizeWork(v.ctx)
	if err != nil {
		return "", err
	}
	p, err := makePlan(v)
	if err != nil {
		return "", err
	}
	if err := p.checkStart(v); err != nil {
		return "", err
	}
	account, err := c.cfg.Evaluation.ForConsole(v.ctx, v.Who.GetTenant())
	if err != nil {
		return "", err
	}
	w := c.newWork(v, p)
	listed, err := c.work.add(w)
	if err != nil {
		return "", err
	}
	if listed != w {
		return listed.Link, nil
	}
	for i := range p.tasks {
		p.tasks[i].options.Account = account
	}
	err = launch(p.auditMethod, p.nodeIDs, func(ctx context.Context) error { return c.runWork(ctx, w, p.tasks) })
	if err != nil {
		c.work.remove(w.id)
		return "", err
	}
	awaitBriefly(w)
	return w.Link, nil
}

func (p *plan) checkStart(v *visit) error {
	size := 0
	for name, values := range v.r.PostForm {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	switch {
	case p.lacksEndpoint():
		return badRequest("This server has no evaluation endpoint.")
	case !p.IsFree && !slices.Contains(p.Models, p.Model):
		return badRequest("The model %.64q is not allowed on this server.", p.Model)
	case p.invalid != nil:
		return p.invalid
	case size > maxWorkFormBytes:
		return badRequest("The console sends at most 1 MiB to a model. Shorten the text, or use the command below.")
	case !p.isOneCall() && v.field("estimated") != p.digest():
		return errEstimateOutdated
	}
	return nil
}

func (c *console) newWork(v *visit, p *plan) *work {
	w := &work{
		tenant: v.Who.GetTenant(), page: v.FormPage(), Title: p.title, form: v.r.PostForm,
		subject: digestOf(p.subject), tasks: p.digest(), done: make(chan struct{}), progress: "Waiting for the model",
	}
	if p.IsFree {
		w.progress = "Checking"
	}
	w.id = digestOf(w.tenant, w.tasks, v.field(tokenField))
	w.Link = w.page + "&" + url.Values{"work": {w.id}, "node": {c.cfg.NodeID}}.Encode()
	w.stopped, w.stop = context.WithCancel(context.Background())
	return w
}

func (c *console) runWork(ctx context.Context, w *work, tasks []Task) error {
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	context.AfterFunc(w.stopped, cancel)
	for i := range tasks {
		prefix := "At"
		if len(tasks) > 1 {
			prefix = fmt.Sprintf("Run %d of %d:", i+1, len(tasks))
		}
		tasks[i].options.OnProgress = func(step string, spent evaluate.Totals) {
			w.setProgress(fmt.Sprintf("%s %s (%s)", prefix, step, spent))
		}
	}
	var reports taskReports
	failure := "An internal error ended the work. See the node's log."
	defer func() { c.work.finish(w, reports, failure) }() // also after a panic
	reports, err := c.runTasks(ctx, tasks)
	switch {
	case err != nil && w.stopped.Err() != nil:
		failure = "Stopped."
	case err != nil && ctx.Err() != nil:
		failure = "Stopped by the time limit of two hours, or by a shutdown."
	default:
		failure = excerpt(problem(err), maxWarningRunes)
	}
	return err
}
