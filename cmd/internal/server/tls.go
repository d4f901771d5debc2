package server

import (
	"os"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// reloadTLSOnSIGHUP makes SIGHUP reload the TLS files until stop is called. The server also polls them, but renewal hooks
// commonly send the signal, which would otherwise terminate a node without peers. A systemd service has no terminal that
// could hang up, so it survives the signal even without TLS.
func reloadTLSOnSIGHUP(cfg *config.Config, server *rpc.Server) (stop func()) {
	if !cfg.UsesTLS() && os.Getenv(notifySocketVariable) == "" {
		return func() {}
	}
	hangup, release := notifySIGHUP()
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-hangup:
				server.ReloadTLS()
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
		release()
	}
}
