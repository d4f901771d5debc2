package compat

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// TestWriteFixtures records a fixture (see stored_test.go) with the released binary.
func TestWriteFixtures(t *testing.T) {
	if *writeFixtures == "" {
		t.Skip("run by make compat-fixtures")
	}
	source, err := filepath.Abs(filepath.Join(fixtures, *writeFixtures))
	must(t, err)
	p, f := program{path: *released}, fixture{source: source, dir: t.TempDir()}
	recordNode(t, p, f)
	recordCluster(t, p, f)
	recordEncrypted(t, p, f)
	recordPieces(t, p, f)
	recordClinic(t, p, f)
	recordAdvice(t, p, f)
	if slices.Contains(checksOf[*writeFixtures], "plugin") {
		recordPlugin(t, p, f)
	}

	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	must(t, archive.AddFS(os.DirFS(f.dir)))
	must(t, archive.Close())
	writeFile(t, filepath.Join(source, "stored.zip"), packed.String())
}

func recordNode(t *testing.T, p program, f fixture) {
	writeFile(t, f.dir+"/archive.key", strings.Repeat("0123456789abcdef", 4))
	must(t, os.Mkdir(f.dir+"/vault", 0o700))
	endpoints := slices.Concat(embeddingArgs(t, true), forgettingArgs(t), evaluationArgs(t))
	node := p.startNode(t, f.dir+"/node", slices.Concat(vaultArgs(f.dir), expiryArgs, endpoints)...)
	client := p.at(node.Address())
	backup := func() { client.run(t, "backup", "follow", "--once", "--dir", f.dir+"/backup") }

	first := populate(t, node.Address(), "first")
	application := api{address: node.Address()}
	recordUser(t, application, "ada")
	recordThread(t, application, "ada")
	awaitVector(t, application, "ada")
	client.run(t, "price", "set", "m-1", "2", "8")
	recordPriceTiers(t, client)
	paths := slices.Concat(recordDeskSettings(t, client), shop{t, application, "ada"}.record())
	expireSession(t, client, "At noon.")
	paths = slices.Concat(paths, shop{t, application, "ada"}.recordLab(), recordFoldedCall(t, client))
	recordKioskSettings(t, client)
	paths = append(paths, shop{t, application, "ada"}.recordKiosk()...)
	paths = append(paths, shop{t, application, "ada"}.recordHotel()...)
	shop{t, application, "ada"}.recordForgetting()
	shop{t, application, "ada"}.callHostedTool()
	startScoreRule(t, application)
	awaitScoreRule(t, application)
	populate(t, node.Address(), "erased")
	shop{t, application, "erased"}.recordSession()
	recordUser(t, application, "erased")
	client.erase(t, erasedSubject, "--receipt", f.dir+"/receipt.json")
	rust := readFile(t, "../../../rpc/plugin/module/testdata/rust/plugin.wasm")
	client.run(t, "plugin", "install", writePlugin(t, "word-guard", "before_create_node", rust))
	client.run(t, "plugin", "enable", "word-guard")
	client.run(t, "cluster", "snapshot")
	backup()

	// From here on, writes reach the log and the increments, but not the store's files.
	archived := recordArchives(t, client, application, f)
	backup()
	last := populate(t, node.Address(), "last")
	recordUser(t, application, "bob")
	recordThread(t, application, "bob")
	awaitVector(t, application, "bob")
	bob := shop{t, application, "bob"}
	paths = slices.Concat(paths, bob.record(), bob.recordLab(), bob.recordKiosk(), bob.recordHotel())
	bob.recordForgetting()
	bob.callHostedTool()
	client.run(t, "archive", "policy", "set", "support", "--days", "36525")
	client.run(t, "archive", "hold", last.session, "--reason", "case 12")
	backup()

	client.run(t, "export", "-o", f.dir+"/export.jsonl")
	expectEveryNodeType(t, readFile(t, f.dir+"/export.jsonl"))
	expectFields(t, readFile(t, f.dir+"/export.jsonl"), slices.Concat(labFields, kioskFields))
	f.record(t, client, "node.txt", slices.Concat(reads(first, last), userReads("ada"), userReads("bob"), gets(paths), []string{
		"archive show " + archived.session + " -o json", "archive list --held -o json", "archive policy list -o json",
		"erase list -o json", "price list -o json", "usage --session chat-ada -o json",
		"GET " + expiredUsage, "GET /v1/calls?session_key=shop-archived",
		"GET /v1/traces?session_key=lab-archived", "GET /v1/traces/" + span{trace: "archived/pipeline"}.traceID(),
		"GET /v1/calls?service=kiosk-archived", "GET /v1/traces?service=kiosk-archived", "GET /v1/scores?session_key=judged",
		"why " + modelSpan + "-ada -o json",
	})...)
	must(t, node.Kill())
	if applied, logged := progress(t, p, node); applied == 0 || applied >= logged {
		t.Fatalf("the store is at entry %d of %d, want some entries flushed and some not", applied, logged)
	}
}

// recordArchives archives sessions with every kind of record, after it has transcribed them.
func recordArchives(t *testing.T, client program, application api, f fixture) conversation {
	archived := populate(t, application.address, "archived")
	s := shop{t, application, "archived"}
	commands := gets(slices.Concat(s.recordSession(), s.recordLabSession(), s.recordKioskSession()))
	sessions := []string{archived.session, s.recordSpaSession()}
	for _, call := range []string{"order", "route", "ticket"} {
		sessions = append(sessions, field(s.get("/v1/responses/"+call+"-USER/context"), "session_id").(string))
	}
	for _, session := range sessions {
		commands = append(commands, "export --session "+session)
	}
	f.record(t, client, "archived.txt", commands...)
	for _, session := range sessions {
		client.run(t, "archive", "now", session)
	}
	return archived
}

// recordPriceTiers also turns the list prices off, which change from release to release.
func recordPriceTiers(t *testing.T, client program) {
	client.run(t, "price", "set", "m-2", "2", "8")
	client.run(t, "price", "set", "m-2", "4", "12", "--above", "32000")
	client.run(t, "price", "currency", "USD")
	client.run(t, "price", "defaults", "off")
}

// recordPieces uses a directory of its own, which keeps the large item out of the transcripts.
func recordPieces(t *testing.T, p program, f fixture) {
	node := p.startNode(t, f.dir+"/pieces", timeless...)
	runScript(t, *sdkCheckout, *python, "testdata/sdk/pieces.py", node.Address())
	must(t, node.Kill())
}

func recordCluster(t *testing.T, p program, f fixture) {
	c := p.newCluster(t, f.dir+"/cluster", slices.Concat(timeless, extractionArgs(t))...)
	must(t, c.Found(bounded(t)))
	first := populate(t, c.Nodes[0].Address(), "first")
	recordPriceTiers(t, p.at(c.Addresses()...))
	paths := slices.Concat(recordDeskSettings(t, p.at(c.Addresses()...)), shop{t, api{address: c.Nodes[0].Address()}, "ada"}.record())
	paths = append(paths, shop{t, api{address: c.Nodes[0].Address()}, "ada"}.recordLab()...)
	recordKioskSettings(t, p.at(c.Addresses()...))
	paths = append(paths, shop{t, api{address: c.Nodes[0].Address()}, "ada"}.recordKiosk()...)
	paths = append(paths, shop{t, api{address: c.Nodes[0].Address()}, "ada"}.recordHotel()...)
	must(t, c.AwaitSameDigest(bounded(t)))
	for _, node := range c.Nodes[:2] {
		_, err := c.Snapshot(t.Context(), node)
		must(t, err)
	}
	last := populate(t, c.Nodes[1].Address(), "last")
	recordUser(t, api{address: c.Nodes[1].Address()}, "ada")
	f.record(t, p.at(c.Nodes[0].Address()), "cluster.txt", slices.Concat(reads(first, last), userReads("ada"), gets(paths))...)
	must(t, c.Kill())
	withSnapshot, _ := progress(t, p, c.Nodes[0])
	if without, _ := progress(t, p, c.Nodes[2]); without >= withSnapshot {
		t.Fatalf("the store of n3 is at entry %d and that of n1 at %d, want n3 behind", without, withSnapshot)
	}
}

func recordEncrypted(t *testing.T, p program, f fixture) {
	keyFile := writeFile(t, f.dir+"/data.key", p.run(t, "encryption", "keygen"))
	node := p.startNode(t, f.dir+"/encrypted", slices.Concat(encryptedArgs(f.dir), embeddingArgs(t, true), extractionArgs(t))...)
	operator := p.at(node.Address())
	backup := func() {
		operator.run(t, "backup", "follow", "--once", "--dir", f.dir+"/encrypted-backup", "--encryption-key-file", keyFile)
	}
	operator.run(t, "tenant", "create", "acme", "--max-bytes", "1GiB")
	created := values(t, operator.run(t, "key", "create", "--tenant", "acme", "--role", "admin", "-o", "json"))[0]
	tenant := api{node.Address(), field(created, "key").(string)}
	writeFile(t, f.dir+"/tenant.key", tenant.key)
	recordUser(t, tenant, "ada")
	admin := operator.with("MEMORY_GRAPH_API_KEY=" + tenant.key)
	recordPriceTiers(t, admin)
	paths := slices.Concat(recordDeskSettings(t, admin), shop{t, tenant, "ada"}.record(), shop{t, tenant, "ada"}.recordLab())
	recordKioskSettings(t, admin)
	paths = slices.Concat(paths, shop{t, tenant, "ada"}.recordKiosk(), shop{t, tenant, "ada"}.recordHotel())
	awaitVector(t, tenant, "ada")
	operator.run(t, "cluster", "snapshot")
	backup()
	recordThread(t, tenant, "ada")
	backup()

	commands := []string{"tenant list -o json"}
	for _, command := range append(userReads("ada"), "export", "key list -o json") {
		commands = append(commands, command+" --tenant acme")
	}
	f.record(t, admin, "tenant.txt", gets(paths)...)
	f.record(t, operator, "encrypted.txt", commands...)
	must(t, node.Kill())
}

// recordPlugin builds and signs the plugin that `plugin new` writes, which vendors the released SDK.
func recordPlugin(t *testing.T, p program, f fixture) {
	t.Chdir(t.TempDir())
	p = p.with(os.Environ()...).with("GOFLAGS=") // it runs the go command
	must(t, os.Mkdir(f.dir+"/plugins", 0o700))
	p.run(t, "plugin", "new", "starter")
	p.run(t, "plugin", "key", "plugin.key")
	p.run(t, "plugin", "sign", "starter", "--key", "plugin.key", "--file", f.dir+"/plugins/starter.wasm")
	writeFile(t, f.dir+"/plugin.key.pub", readFile(t, "plugin.key.pub"))
}

// progress returns the last log entry that a stopped node has flushed to its store, and the last one in its log.
func progress(t *testing.T, p program, node *cluster.Node) (applied, logged uint64) {
	var report struct {
		Applied uint64
		Log     struct{ Last uint64 }
	}
	must(t, json.Unmarshal([]byte(p.run(t, "check", "--data-dir", node.DataDir(), "-o", "json")), &report))
	t.Logf("%s: flushed %d of %d entries", node.DataDir(), report.Applied, report.Log.Last)
	return report.Applied, report.Log.Last
}

// record writes a transcript, one JSON value a line.
func (f fixture) record(t *testing.T, client program, transcript string, commands ...string) {
	var b strings.Builder
	for _, command := range commands {
		fmt.Fprintln(&b, "$", command)
		for _, value := range client.read(t, command) {
			must(t, json.NewEncoder(&b).Encode(value))
		}
	}
	writeFile(t, filepath.Join(f.source, transcript), b.String())
}

// gets turns paths into the commands of a transcript.
func gets(paths []string) (commands []string) {
	for _, path := range paths {
		commands = append(commands, "GET "+path)
	}
	return commands
}

// reads are commands that return every record and event, and that go through the secondary indexes.
func reads(conversations ...conversation) []string {
	commands := []string{"export", "events -o json", "session list -o json", "template list -o json", "query --type response -o json"}
	for _, c := range conversations {
		commands = append(commands, "query --session "+c.session+" -o json", "edge list "+c.prompt+" --direction both -o json")
	}
	return commands
}

type conversation struct{ session, prompt string }

// populate writes one user's session with every type of node, and makes every kind of change to the graph.
func populate(t *testing.T, address, user string) conversation {
	call := graphCaller(t, address, user)
	session := call("CreateSession", `{"metadata": {"user": "%s@example.com"}}`, user)
	template := call("CreateTemplate", `{"template": {"name": "greet-%s", "template_text": "Hello, {{name}}", "version": "1.0.0",
		"variables": [{"name": "name", "type_hint": "string", "required": true, "description": "who"}]}}`, user)
	call("InstantiateTemplate", `{"template_id": %q, "session_id": %q, "variable_values": {"name": "Ada"}}`, template, session)
	prompt := call("AddPrompt", `{"session_id": %q, "content": "Wie spät ist es in 東京?\n🕰", "metadata": {"model": "m-1",
		"temperature": 0.25, "max_tokens": 0, "tools_available": ["clock"], "custom": {"team": "a"}}}`, session)
	response := call("AddResponse", `{"prompt_id": %q, "content": %q, "metadata": {"model": "m-1", "finish_reason": "stop",
		"latency_ms": 120}, "token_usage": {"prompt_tokens": 7, "completion_tokens": 5, "total_tokens": 12}}`,
		prompt, strings.Repeat("It is noon. ", 20))
	const invocation = `"response_id": %q, "tool_name": "clock", "parameters": "{\"city\": \"Tokyo\"}"`
	tool := call("AddToolInvocation", `{"tool_invocation": {`+invocation+`, "status": "pending"}}`, response)
	call("UpdateNode", `{"node": {"id": %q, "tool_invocation": {`+invocation+`, "status": "success", "result": "\"12:00\"",
		"duration_ms": 3, "retry_count": 1}}}`, tool, response)
	agent := call("CreateNode", `{"node": {"agent": {"name": "planner", "role": "plans", "capabilities": ["plan"]}}}`)
	const edge = `{"edge": {"from_node_id": %q, "to_node_id": %q, "type": %q, "properties": {"reason": "test"}}}`
	call("CreateEdge", edge, prompt, agent, "EDGE_TYPE_HANDLED_BY")
	call("DeleteEdge", `{"edge_id": %q}`, call("CreateEdge", edge, response, agent, "EDGE_TYPE_TRANSFERS_TO"))
	call("BatchCreateNodes", `{"nodes": [{"prompt": {"session_id": %[1]q, "content": "one"}},
		{"prompt": {"session_id": %[1]q, "content": "two"}}]}`, session)
	call("DeleteNode", `{"node_id": %q}`, call("AddPrompt", `{"session_id": %q, "content": "deleted"}`, session))
	call("CloseSession", `{"session_id": %q}`, call("CreateSession", `{}`))
	deleted := call("CreateSession", `{}`)
	call("AddPrompt", `{"session_id": %q, "content": "deleted with its session"}`, deleted)
	call("DeleteSession", `{"session_id": %q}`, deleted)
	return conversation{session, prompt}
}

// graphCaller returns a function that calls MemoryGraphService with a request in JSON and an idempotency key, and
// returns the id in the reply, if there is one.
func graphCaller(t *testing.T, address, keyPrefix string) func(method, format string, args ...any) string {
	conn, err := cluster.Dial(address)
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close()) })
	service := pb.File_llm_memory_graph_v1_memory_graph_proto.Services().ByName("MemoryGraphService")
	var calls int
	return func(name, format string, args ...any) string {
		t.Helper()
		method := service.Methods().ByName(protoreflect.Name(name))
		request, reply := dynamicpb.NewMessage(method.Input()), dynamicpb.NewMessage(method.Output())
		must(t, protojson.Unmarshal(fmt.Appendf(nil, format, args...), request))
		calls++
		ctx := metadata.AppendToOutgoingContext(bounded(t), "idempotency-key", fmt.Sprint(keyPrefix, "-", calls))
		must(t, conn.Invoke(ctx, fmt.Sprintf("/%s/%s", service.FullName(), name), request, reply))
		if id := method.Output().Fields().ByName("id"); id != nil {
			return reply.Get(id).String()
		}
		return ""
	}
}
