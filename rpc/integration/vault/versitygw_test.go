//go:build unix

package vault_test

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// gatewayVariable names a real S3 server for TestAVaultInARealBucket, when it is not in the PATH.
const gatewayVariable = "MEMORY_GRAPH_VERSITYGW"

// startGateway runs versitygw over a folder, with a bucket that keeps old versions. It skips the test where there is no such program.
func startGateway(t *testing.T) (endpoint, folder, versions string) {
	t.Helper()
	binary := os.Getenv(gatewayVariable)
	if binary == "" {
		var err error
		if binary, err = exec.LookPath("versitygw"); err != nil {
			t.Skipf("no real S3 server: put versitygw into the PATH or name it in %s (go install github.com/versity/versitygw/cmd/versitygw@v1.12.0)", gatewayVariable)
		}
	}
	folder, versions = t.TempDir(), t.TempDir()
	if err := os.Mkdir(filepath.Join(folder, "archives"), 0o700); err != nil {
		t.Fatal(err)
	}
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := lis.Addr().String()
	if err := lis.Close(); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary, "--port", address, "posix", "--versioning-dir", versions, folder)
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY=tests", "ROOT_SECRET_KEY="+apiKey)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-ended
	})
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if c, err := net.Dial("tcp", address); err == nil {
			_ = c.Close()
			return "http://" + address, folder, versions
		}
		select {
		case err := <-ended:
			ended <- err
			t.Fatalf("versitygw ended: %v", err)
		case <-tick.C:
		}
	}
}

// TestAVaultInARealBucket: the claims of all vaults, and that nothing deleted is left on the disk of the server.
func TestAVaultInARealBucket(t *testing.T) {
	endpoint, folder, versions := startGateway(t)
	bucket := 0
	for claim, holds := range claims {
		t.Run(claim, func(t *testing.T) {
			bucket++
			name := "claim-" + string(rune('a'+bucket))
			if err := os.Mkdir(filepath.Join(folder, name), 0o700); err != nil {
				t.Fatal(err)
			}
			holds(t, open(t, "s3://"+name+"/a/prefix/", vault.Options{Spool: t.TempDir(), S3: vault.S3{Endpoint: endpoint, Credentials: credentials}}))
		})
	}
	v := inBucket(t, endpoint)
	item := seal(t, "a", "text")
	store(t, v, item)
	if err := v.SetManifest(t.Context(), "a", item.Manifest); err != nil { // another version
		t.Fatal(err)
	}
	if err := v.Delete(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{filepath.Join(folder, "archives"), filepath.Join(versions, "archives")} {
		err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				t.Errorf("%s is left", path)
			}
			return err
		})
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Error(err)
		}
	}
}
