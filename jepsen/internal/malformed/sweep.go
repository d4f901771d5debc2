package malformed

import (
	"context"
	"regexp"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
)

// spoilsFixture matches the methods after which the next one needs a new fixture.
var spoilsFixture = regexp.MustCompile(`/(Delete|Erase|Close|Hold)|Quarantine/Create`)

// A probe is one request of a sweep.
type probe struct {
	name string
	body func(fixture) []byte
}

// Sweep sends each method its valid requests with each single defect, and bytes that do not decode, in a subtest per method.
// A positive sample limits the defects per method. The methods share the budget of ctx. Those named in except are left out.
func Sweep(ctx context.Context, t *testing.T, conn *grpc.ClientConn, seed uint64, sample int, except ...string) {
	r := newRun(conn)
	for i, m := range methods() {
		if slices.Contains(except, m.name()) {
			continue
		}
		t.Run(m.name(), func(t *testing.T) {
			if budget.Spent(ctx) {
				t.Skipf("budget: skipped %s", t.Name())
			}
			ctx := budget.Part(ctx, len(methods())-i)
			if r.known == nil || spoilsFixture.MatchString(methods()[i-1].name()) {
				if err := r.learn(ctx); err != nil {
					t.Fatal(err)
				}
			}
			all := m.probes(r.known)
			newMaker(seed, uint64(i), nil).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			if sample > 0 {
				all = all[:min(sample, len(all))]
			}
			budget.Report(t, r.sweep(ctx, t, m, all), len(all), "defects of "+m.name())
			r.checkExamples(ctx, t, m)
		})
	}
	t.Logf("%d methods, %+v", len(methods())-len(except), r.report)
}

// checkExamples fails if a valid request is refused as invalid, because its defects would then prove little.
func (r *run) checkExamples(ctx context.Context, t *testing.T, m method) {
	if m.name() == "Plugin/Install" { // it takes a compiled module
		return
	}
	for _, e := range m.examples() {
		if a := m.send(ctx, r.conn, encode(r.known.request(m, e))); a.code() == codes.InvalidArgument {
			t.Errorf("requests.txt needs a valid request for %s: %v", m.name(), a.err)
		}
	}
	var err error
	r.last, err = r.footprint(ctx)
	if err != nil {
		t.Fatal(err)
	}
}

func (r *run) sweep(ctx context.Context, t *testing.T, m method, all []probe) (sent int) {
	for i, p := range all {
		if i > 0 && budget.Spent(ctx) {
			return i
		}
		problem, err := r.check(ctx, m, i+1, func() ([][]byte, *maker) { return [][]byte{p.body(r.known)}, nil })
		if err != nil {
			t.Fatalf("%s with %s: %v", m.name(), p.name, err)
		}
		if problem != nil {
			t.Errorf("%s with %s: %v", m.name(), p.name, problem)
		}
	}
	return len(all)
}

func (m method) probes(known fixture) (all []probe) {
	for _, w := range unusable() {
		all = append(all, probe{name: w.name, body: func(fixture) []byte { return w.bytes }})
	}
	for _, e := range m.examples() {
		for _, f := range fieldsOf(known.request(m, e)) {
			for _, d := range f.defects(extremes) {
				all = append(all, probe{name: d.name, body: func(known fixture) []byte {
					request := known.request(m, e)
					d.apply(request.ProtoReflect())
					return encode(request)
				}})
			}
		}
	}
	return all
}
