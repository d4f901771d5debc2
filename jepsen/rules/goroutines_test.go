package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// serverDirs have the code that runs in a node, and notServerDirs the parts of them that do not.
var (
	serverDirs    = []string{"graph", "fsm", "cluster", "rpc", "cmd/internal/server", "cmd/internal/backups/depot"}
	notServerDirs = []string{
		"rpc/client", "rpc/importer", "rpc/integration/inbound", "rpc/integration/vault/vaultserver",
		"rpc/plugin/plugintest", "rpc/internal/datapath/txn/txntest", "cluster/internal/memnet",
	}
)

// unrecovered has, by reason, where a goroutine may start without recovering: a directory, a file, or FILE:FUNCTION,
// for the function that starts it or one that it calls.
var unrecovered = map[string][]string{
	"a node must stop if it cannot trust its store, its log or its part in consensus": {
		"fsm/store", "cluster/raftlog", "cluster/internal/transport", "cluster/peer", "cluster/gossip",
		"cluster/propose.go", "cluster/forward.go", "cluster/forward_server.go", "cluster/read_index.go",
		"cluster/raft_future.go", "cluster/snapshot_store.go", "cluster/clock_skew.go", "cluster/leader_loops.go",
		"cluster/leader_takeover.go", "cluster/peers.go:startPeerLoops", "cluster/node.go:watchLeadership",
	},
	"it starts or stops the node": {
		"cluster/lifecycle.go:close", "cmd/internal/server/supervise.go", "rpc/server.go:Shutdown", "rpc/plugin/host.go:Close",
	},
	"it accepts connections, without which the node is useless; the calls on them recover": {
		"cluster/peers.go:servePeers", "cmd/internal/server/listeners.go:startAcceptLoops", "rpc/listener.go:Serve",
		"rpc/internal/infra/portmux/mux.go:New",
	},
	"it only waits, keeps a count, or ends a call or a connection": {
		"cluster/execute.go:untilClosed", "cluster/jobs/supervise.go", "rpc/server.go:ServeRequests", "rpc/chain.go",
		"rpc/internal/datapath/txn/locks.go", "rpc/internal/infra/admission", "rpc/internal/infra/portmux/route.go",
		"rpc/internal/protocol/console/work.go", "rpc/internal/protocol/gateway/stream.go:setContext",
		"rpc/plugin/module/instance.go",
	},
	"it only calls the standard library": {
		"cmd/internal/server/memory.go", "cmd/internal/server/tls.go", "cmd/internal/backups/depot/depot.go:write",
		"rpc/internal/protocol/gateway/reply_stream.go:startLocked", "rpc/internal/protocol/mcp/stdio.go",
		"rpc/internal/protocol/console/form_once.go:finish",
	},
	"its work recovers further down": {
		"cmd/internal/server/jobs.go:start", "rpc/memory.go:startLocalModel", "rpc/plugin/host.go:retire", "rpc/plugin/module/pool.go:Init",
		"cluster/jobs/jobs.go:attend", "graph/panics",
	},
}

// A goroutine is a place where one is started.
type goroutine struct {
	at ast.Node
	// function is the declaration around it, and runs is what it runs.
	function string
	runs     ast.Node
	// group is the last name of the receiver of Go, or empty.
	group string
}

// goroutinesOf finds the go statements, and the calls that run their last argument in a goroutine.
func goroutinesOf(file *ast.File) (all []goroutine) {
	for _, decl := range file.Decls {
		function := ""
		if fn, ok := decl.(*ast.FuncDecl); ok {
			function = fn.Name.Name
		}
		for node := range ast.Preorder(decl) {
			switch node := node.(type) {
			case *ast.GoStmt:
				all = append(all, goroutine{at: node, function: function, runs: node.Call.Fun})
			case *ast.CallExpr:
				s, ok := node.Fun.(*ast.SelectorExpr)
				if ok && len(node.Args) > 0 && slices.Contains([]string{"Go", "TryGo", "AfterFunc", "DoChan", "SetFinalizer"}, s.Sel.Name) {
					all = append(all, goroutine{node, function, node.Args[len(node.Args)-1], lastName(s.X)})
				}
			}
		}
	}
	return all
}

// lastName returns c for a.b.c, and "" for what is not a name.
func lastName(n ast.Node) string {
	switch n := n.(type) {
	case *ast.Ident:
		return n.Name
	case *ast.SelectorExpr:
		return n.Sel.Name
	}
	return ""
}

func unqualified(name string) string { return name[strings.LastIndex(name, ".")+1:] }

// callees returns the text of each function that n calls.
func callees(n ast.Node) (all []string) {
	for node := range ast.Preorder(n) {
		if call, ok := node.(*ast.CallExpr); ok {
			all = append(all, types.ExprString(call.Fun))
		}
	}
	return all
}

var (
	recovery     = regexp.MustCompile(`^(panics\.(Catch|Call|From)|(jobs\.)?Supervise)$`)
	cancellation = regexp.MustCompile(`^((\w+\.)*(cancel|stop)\w*|time\.AfterFunc)$`)
)

// recoverers returns the names of the functions that call the recovery themselves, or defer a function that does.
func recoverers(files []*ast.File) map[string]bool {
	names := map[string]bool{}
	for range 2 {
		for _, file := range files {
			for _, decl := range file.Decls {
				fn, ok := decl.(*ast.FuncDecl)
				if !ok {
					continue
				}
				for node := range ast.Preorder(fn) {
					call, isCall := node.(*ast.CallExpr)
					deferred, isDefer := node.(*ast.DeferStmt)
					if isCall && recovery.MatchString(types.ExprString(call.Fun)) || isDefer && names[lastName(deferred.Call.Fun)] {
						names[fn.Name.Name] = true
					}
				}
			}
		}
	}
	return names
}

// isContained reports whether a goroutine belongs to a panics.Group, is a function literal that recovers, or is a
// callback that only cancels a context.
func (g goroutine) isContained(file *ast.File, recoverers map[string]bool) bool {
	for _, decl := range file.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok && fn.Pos() <= g.at.Pos() && g.at.End() <= fn.End() && declaresGroup(fn, g.group) {
			return true
		}
	}
	isCallback := g.group == "time" || g.group == "context"
	literal, isLiteral := g.runs.(*ast.FuncLit)
	if !isLiteral {
		return isCallback && cancellation.MatchString(lastName(g.runs))
	}
	called := callees(literal)
	if isCallback && !slices.ContainsFunc(called, func(name string) bool { return !cancellation.MatchString(name) }) {
		return true
	}
	return slices.ContainsFunc(called, func(name string) bool {
		return recovery.MatchString(name) || recoverers[unqualified(name)]
	})
}

// declaresGroup reports whether a function has a variable of that name whose type is panics.Group.
func declaresGroup(fn *ast.FuncDecl, name string) bool {
	for node := range ast.Preorder(fn) {
		v, ok := node.(*ast.ValueSpec)
		if ok && v.Type != nil && v.Names[0].Name == name && types.ExprString(v.Type) == "panics.Group" {
			return true
		}
	}
	return false
}

func TestTheServersGoroutinesRecoverFromPanics(t *testing.T) {
	var sources []*goFile
	packages := map[string][]*ast.File{}
	for _, f := range goFiles(t) {
		if !f.test && withinAny(f.dir, serverDirs) && !withinAny(f.dir, notServerDirs) {
			sources = append(sources, f)
			packages[f.dir] = append(packages[f.dir], f.syntax)
		}
	}
	used := map[string]bool{}
	for _, places := range unrecovered {
		for _, place := range places {
			used[place] = false
		}
	}
	for _, f := range sources {
		for _, g := range goroutinesOf(f.syntax) {
			if g.isContained(f.syntax, recoverers(packages[f.dir])) {
				continue
			}
			places := []string{f.name + ":" + g.function, f.name, f.dir}
			for _, name := range callees(g.runs) {
				places = append(places, f.name+":"+unqualified(name))
			}
			i := slices.IndexFunc(places, func(place string) bool { _, listed := used[place]; return listed })
			if i < 0 {
				t.Errorf("%s: a panic in this goroutine of %s would stop the node: see Panics in docs/internals/architecture.md", f.position(g.at), g.function)
				continue
			}
			used[places[i]] = true
		}
	}
	for place, isUsed := range used {
		if !isUsed {
			t.Errorf("%s no longer needs its exception", place)
		}
	}
}

func TestTheRuleKnowsEachWayToStartAGoroutine(t *testing.T) {
	for body, want := range map[string]bool{
		`go work()`:                                               false,
		`go func() { work() }()`:                                  false,
		`var g sync.WaitGroup; g.Go(work)`:                        false,
		`var g errgroup.Group; g.TryGo(work)`:                     false,
		`flight.DoChan("key", work)`:                              false,
		`time.AfterFunc(d, work)`:                                 false,
		`context.AfterFunc(ctx, func() { cancel(work()) })`:       false,
		`var g panics.Group; other.Go(work)`:                      false,
		`var g panics.Group; g.Go(work)`:                          true,
		`go func() { done <- panics.Catch(work) }()`:              true,
		`g.Go(func() { jobs.Supervise(ctx, logger, nil, work) })`: true,
		`context.AfterFunc(ctx, cancel)`:                          true,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+body+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if all := goroutinesOf(file); len(all) != 1 || all[0].isContained(file, nil) != want {
			t.Errorf("%s: found %d goroutines, want one for which contained is %v", body, len(all), want)
		}
	}
}
