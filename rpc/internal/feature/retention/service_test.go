package retention

import (
	"errors"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

type rig struct {
	*graphtest.Graph
	*Service
}

func start(t *testing.T) *rig {
	g := graphtest.New(t)
	s := &Service{Engine: g.Engine}
	g.Engine.CheckSession = s.CheckSession
	return &rig{g, s}
}

func (a *rig) policy(p *pb.RetentionPolicy) *pb.RetentionPolicy {
	a.T.Helper()
	return txntest.Must(a.SetPolicy(a.T.Context(), p))(a.T)
}

func TestPoliciesAreValidatedAndGetDefaults(t *testing.T) {
	t.Parallel()
	a := start(t)
	for field, p := range map[string]*pb.RetentionPolicy{
		"name": {Name: "A"}, "days": {Name: "a", Days: -1}, "level": {Name: "a", Level: "strict"},
	} {
		if _, err := a.SetPolicy(t.Context(), p); !errors.Is(err, graph.Invalid) || graphtest.Refusal(err).Field != field {
			t.Errorf("%v: %v", p, err)
		}
	}
	for _, level := range []string{"hipaa", "PCI"} {
		if _, err := a.SetPolicy(t.Context(), &pb.RetentionPolicy{Name: "a", Level: level}); graphtest.Refusal(err).Reason != txn.ReasonLevelUnmet {
			t.Errorf("%s: %v", level, err)
		}
	}
	if p := a.policy(&pb.RetentionPolicy{Name: "a", Level: "gdpr"}); p.Days != 2555 || !p.AutoDelete {
		t.Errorf("gdpr is %v", p)
	}
	if p := a.policy(&pb.RetentionPolicy{Name: "a"}); p.Days != 365 || p.AutoDelete || p.Level != "standard" {
		t.Errorf("without more: %v", p)
	}
	if _, err := a.CreateSession(t.Context(), &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": "b"}}); graphtest.Refusal(err).Field != "metadata.retention_policy" {
		t.Errorf("a session under no policy: %v", err)
	}
	keyed := &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": "a"}}
	first := txntest.Must(a.CreateSession(a.Keyed("k"), keyed))(t)
	txntest.Must(a.RemovePolicy(t.Context(), &pb.RemoveRetentionPolicyRequest{Name: "a"}))(t)
	if again := txntest.Must(a.CreateSession(a.Keyed("k"), keyed))(t); again.Id != first.Id {
		t.Errorf("a retry after the policy has gone made session %s, not %s", again.Id, first.Id)
	}
	if _, err := a.RemovePolicy(t.Context(), &pb.RemoveRetentionPolicyRequest{Name: "a"}); !errors.Is(err, graph.NotFound) {
		t.Errorf("removed again: %v", err)
	}
	if r := txntest.Must(a.ListPolicies(t.Context(), &pb.ListRetentionPoliciesRequest{}))(t); len(r.Policies) != 0 {
		t.Errorf("left are %v", r)
	}
}

// The policy's sessions would fall under the default policy, and the next sweep would delete them.
func TestAPolicyStaysWhileTheDefaultDeletesSooner(t *testing.T) {
	t.Parallel()
	a := start(t)
	for _, c := range []struct {
		kept, otherwise *pb.RetentionPolicy
		refused         bool
	}{
		{&pb.RetentionPolicy{Days: 365}, &pb.RetentionPolicy{Days: 365, AutoDelete: true}, true},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 20, AutoDelete: true}, true},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 30, Level: "gdpr"}, true},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 31, Level: "gdpr"}, true},
		{&pb.RetentionPolicy{Days: 30, Level: "gdpr"}, &pb.RetentionPolicy{Days: 31, Level: "gdpr"}, false},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 30, AutoDelete: true}, false},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 1}, false},
	} {
		c.kept.Name, c.otherwise.Name, c.otherwise.IsDefault = "kept", "everyone", true
		a.policy(c.kept)
		a.policy(c.otherwise)
		if _, err := a.RemovePolicy(t.Context(), &pb.RemoveRetentionPolicyRequest{Name: "kept"}); (errors.Is(err, graph.Precondition)) != c.refused {
			t.Errorf("%v, with the default %v: %v", c.kept, c.otherwise, err)
		}
	}
}

func TestPCINeedsThePluginThatMasksCards(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		p    *logpb.PluginSetting
		want bool
	}{
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "refuse"}, true},
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "refuse", Config: []byte(`{"kinds":["mail","card"]}`)}, true},
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "refuse", Config: []byte(`{"kinds":["mail"]}`)}, false},
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "allow"}, false},
		{&logpb.PluginSetting{Name: cardPlugin, OnError: "refuse"}, false},
		{&logpb.PluginSetting{Name: "secret_guard", Enabled: true, OnError: "refuse"}, false},
	} {
		if got := masksCards(c.p); got != c.want {
			t.Errorf("%v masks cards: %v", c.p, got)
		}
	}
	a := start(t)
	off, other := &logpb.PluginSetting{Name: cardPlugin}, &logpb.PluginSetting{Name: "secret_guard"}
	if err := PermitPlugin(a.Machine.Store(), off); err != nil {
		t.Errorf("without a policy: %v", err)
	}
	a.Apply(&logpb.Command{Operation: &logpb.Command_SetPolicy{SetPolicy: &logpb.SetPolicy{Policy: &logpb.RetentionPolicy{Name: "cards", Level: "pci", Days: 3}}}})
	if err := PermitPlugin(a.Machine.Store(), off); !errors.Is(err, graph.Precondition) || !strings.Contains(err.Error(), "cards") {
		t.Errorf("a plugin that a policy needs may be disabled: %v", err)
	}
	if err := PermitPlugin(a.Machine.Store(), other); err != nil {
		t.Errorf("another plugin: %v", err)
	}
}
