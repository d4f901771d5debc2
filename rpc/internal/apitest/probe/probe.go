// Package probe gives the tests of package apitest the parts of a server. It has no behavior, and does not depend on rpc.
package probe

import (
	"context"
	"crypto/x509"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/auditlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/senders"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
)

// A Receiver is a log that is given the parts of the server that is built on it.
type Receiver interface{ ReceiveParts(Parts) }

// A Stage is added to the request chain by a test.
type Stage func(ctx context.Context, c *txn.Call, next func() error) error

// Parts are the private parts of a server that tests use.
type Parts struct {
	Config             any // *rpc.Config
	Engine             *txn.Engine
	Graph              *graphapi.Service
	Tenants            *tenancy.Directory
	Admission          *admission.Controller
	Archives           *archives.Service
	Erasures           *erase.Service
	Memories           *memory.Service
	Pipeline           *ingest.Pipeline
	Embedding          *embedding.Job
	Audit              *auditlog.Writer
	GRPC               *admission.GRPCServer
	Gateway            *gateway.Gateway
	SessionIndex       selection.Index
	Scanning           chan struct{}
	Refusals           *senders.RefusalCounter
	WorkClasses        map[string]admission.Class
	Expire             func(context.Context) error
	RefreshQuarantines func(context.Context) error
	Serving            func() error
	TicketKeys         func() [][]byte
	Intercept          func(name, after string, run Stage)
	UsageGauges        *usage.Collector

	// The tables and rules that every server has.
	Roles             map[string]auth.Role
	Methods           []string
	ShortName         func(fullMethod string) string
	IsSubscription    func(fullMethod string) bool
	IsAdministrative  func(fullMethod string) bool
	AuditOutcome      func(err error) (outcome, reason string, refused bool)
	ClientCertificate func(context.Context) *x509.Certificate
}
