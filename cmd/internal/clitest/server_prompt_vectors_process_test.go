//go:build unix

package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestPromptVectorsReplaceThoseOfAnEndpointOnThreeNodes(t *testing.T) {
	after := []string{"--local-embeddings-dir", modelDir(t), "--embedding-url", ""}
	before := []string{"--local-embeddings-dir", modelDir(t), "--embedding-url", startConstantEndpoint(t)}
	checkVectorsOnThreeNodes(t, before, after, "builtin/all-MiniLM-L6-v2")
}

func TestMultilingualVectorsReplaceTheEnglishOnThreeNodes(t *testing.T) {
	dir := os.Getenv("MEMORY_GRAPH_MULTILINGUAL_DIR")
	if dir == "" {
		t.Skip("needs the model: run make test-multilingual")
	}
	before := []string{"--local-embeddings-dir", modelDir(t), "--local-embeddings-model", "english"}
	after := []string{"--local-embeddings-dir", dir, "--local-embeddings-model", "multilingual"}
	checkVectorsOnThreeNodes(t, before, after, "builtin/paraphrase-multilingual-MiniLM-L12-v2")
}

// A chatCluster has three nodes, and one session for each user.
type chatCluster struct {
	*server.Cluster
	t *testing.T
	// messages counts those of each user.
	messages map[string]int
}

func (c *chatCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%v\n%s", err, c.LastLogs(30))
	}
}

func (c *chatCluster) must(args ...string) string {
	c.t.Helper()
	return mustAt(c.t, leaderOf(c.t, c.Cluster).Address(), args...)
}

func (c *chatCluster) say(users ...string) {
	for _, user := range users {
		c.messages[user]++
		call := fmt.Sprintf(`{"session_key": %[1]q, "session_metadata": {"user_id": %[1]q}, "input": "I have %d cars", "output": "ok"}`,
			user, c.messages[user])
		if r := execute(c.t, call, "record", "--address", leaderOf(c.t, c.Cluster).Address()); r.code != exitOK {
			c.t.Fatal(r.err)
		}
	}
}

func (c *chatCluster) archive(user string) {
	c.must("archive", "now", regexp.MustCompile(`[0-9a-f-]{36}`).FindString(c.must("session", "get", user)))
}

// awaitVectors waits until every message of some users is found by its meaning.
func (c *chatCluster) awaitVectors(users ...string) {
	for _, user := range users {
		eventually(c.t, "the vectors of "+user, func() bool {
			r := execute(c.t, "", "search", "I own an automobile", "--user", user, "--type", "prompt", "-o", "json",
				"--address", leaderOf(c.t, c.Cluster).Address())
			return strings.Count(r.out, `"vector"`) == c.messages[user]
		})
	}
}

// checkVectorsOnThreeNodes changes the flags of the model from before to after, which have the same length.
func checkVectorsOnThreeNodes(t *testing.T, before, after []string, model string) {
	t.Setenv(assumeIdleVariable, "1")
	binary, err := server.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(t.TempDir(), "key")
	writeFile(t, key, strings.Repeat("0123456789abcdef", 4))
	args := slices.Concat(before, []string{"--local-embeddings", "--vault-url", "file://" + t.TempDir(), "--archive-key-file", key})
	c := &chatCluster{t: t, messages: map[string]int{}}
	c.Cluster, err = server.NewCluster(server.Config{Binary: binary, Dir: t.TempDir(), Size: 3, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.check(c.Kill()) })
	c.check(c.Start(t.Context()))
	users := []string{"stays", "erased", "archived", "restored"}
	c.say(users...)
	c.awaitVectors(users...)
	c.archive("restored")
	c.must("cluster", "jobs", "pause", "embedding")

	c.check(c.Stop(t.Context()))
	copy(args, after)
	c.check(c.Start(t.Context()))
	c.say("stays", "stays", "erased", "archived")
	c.must("cluster", "jobs", "resume", "embedding")
	killed := leaderOf(t, c.Cluster)
	c.check(killed.Kill())
	c.say("stays", "erased", "archived")
	c.archive("archived")
	c.must("archive", "restore", "restored")
	c.check(killed.Start(t.Context()))
	c.must("erase", "--user", "erased", "--receipt", filepath.Join(t.TempDir(), "receipt.json"))
	c.awaitVectors("stays", "restored")
	eventually(t, "the rows of removed sessions are gone", func() bool {
		jobs := c.must("cluster", "jobs")
		return strings.Contains(jobs, "no garbage") && !strings.Contains(jobs, "waiting for a vector")
	})
	c.check(c.AwaitSameDigest(t.Context()))
	c.check(c.Stop(t.Context()))
	for _, node := range c.Nodes {
		if got, want := c.countVectors(node, model), c.messages["stays"]+c.messages["restored"]; got != want {
			t.Errorf("%s has %d vectors of prompts, want %d", node.Name(), got, want)
		}
	}
}

// countVectors counts the prompts of a stopped node that have a vector of a model. No vector may outlive its node.
func (c *chatCluster) countVectors(node *server.Node, model string) (count int) {
	rows, err := store.OpenReadOnly(identity.Folder(node.DataDir()).Store(), store.Options{})
	c.check(err)
	defer func() { c.check(rows.Close()) }()
	snapshot := rows.Snapshot()
	defer snapshot.Close()
	view := snapshot.View(graph.DefaultTenant)
	var vectors []store.Vector
	c.check(view.Vectors(func(v store.Vector) bool {
		v.Values = slices.Clone(v.Values)
		vectors = append(vectors, v)
		return true
	}))
	for _, v := range vectors {
		record, found, err := view.NodeAt(v.Position)
		c.check(err)
		if !found {
			c.t.Errorf("%s has the vector of the removed node %d", node.Name(), v.Position)
			continue
		}
		n, err := record.Node()
		c.check(err)
		if n.Type == pb.NodeType_NODE_TYPE_PROMPT && v.Model == graph.EmbeddingDigest(model) && len(v.Values) > 0 {
			count++
		}
	}
	return count
}
