package rules

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

const (
	datapathDir = "rpc/internal/datapath"
	ingestDir   = datapathDir + "/ingest"
	protocolDir = "rpc/internal/protocol"
	maxMethods  = 60
)

// sourcesIn returns the files in a directory and below it, without tests.
func sourcesIn(t *testing.T, dir string) []*goFile {
	return slices.DeleteFunc(slices.Clone(goFiles(t)), func(f *goFile) bool { return f.test || !f.inside(dir) })
}

// writers returns the functions of a file that take a transaction.
func writers(f *goFile) (names []string) {
	isTxn := func(p *ast.Field) bool {
		return slices.Contains([]string{"*txn.Txn", "*Txn"}, types.ExprString(p.Type))
	}
	for _, decl := range f.syntax.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok && fn.Recv == nil && slices.ContainsFunc(fn.Type.Params.List, isTxn) {
			names = append(names, fn.Name.Name)
		}
	}
	return names
}

func TestProtocolsCommitOnlyThroughThePipeline(t *testing.T) {
	forbidden := map[string][]string{datapathDir + "/txn": {"Plan", "WriteRecords"}}
	for _, f := range sourcesIn(t, "rpc/internal") {
		if !f.inside(protocolDir) && !f.inside(ingestDir) {
			forbidden[f.dir] = append(forbidden[f.dir], writers(f)...)
		}
	}
	if !slices.Contains(forbidden[datapathDir+"/record"], "Run") {
		t.Fatal("record.Run is not among the functions that commit: this test no longer finds them")
	}
	for _, f := range sourcesIn(t, protocolDir) {
		for dir, names := range forbidden {
			for _, use := range f.calls(modulePath+"/"+dir, names...) {
				t.Errorf("%s: a protocol must pass an ingest.Batch to the pipeline", use)
			}
		}
	}
}

func TestOnlyThePipelineRunsThePlanner(t *testing.T) {
	for _, f := range sourcesIn(t, "rpc") {
		if uses := f.calls(modulePath+"/"+datapathDir+"/record", "Run"); len(uses) > 0 && !f.inside(ingestDir) {
			t.Errorf("%s: use ingest.Pipeline, which has the steps after the commit", uses[0])
		}
	}
}

// A feature cannot import otlp, but the server's wiring could pass it a function of that package.
func TestNoFeatureCallsBackIntoOTLP(t *testing.T) {
	const otlpDir = protocolDir + "/otlp"
	var functions []string
	for _, f := range sourcesIn(t, otlpDir) {
		for name := range functionNames(f) {
			if name != "DecodeJSON" && name != "Reasons" { // for the gateway and for a metric
				functions = append(functions, name)
			}
		}
	}
	for _, f := range sourcesIn(t, "rpc") {
		if uses := f.calls(modulePath+"/"+otlpDir, functions...); len(uses) > 0 && f.dir == "rpc" {
			t.Errorf("%s: what a feature needs of traces belongs in package ingest", uses[0])
		}
	}
}

func TestDatapathTypesHaveFewMethods(t *testing.T) {
	methods := map[string]int{}
	for _, f := range sourcesIn(t, datapathDir) {
		for name := range functionNames(f) {
			if receiver, _, isMethod := strings.Cut(name, "."); isMethod {
				methods[f.dir+"."+receiver]++
			}
		}
	}
	for name, count := range methods {
		if count > maxMethods {
			t.Errorf("%s has %d methods, at most %d: split it by responsibility", name, count, maxMethods)
		}
	}
}
