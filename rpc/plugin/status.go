package plugin

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"

// Status is a plugin's state on this node.
type Status struct {
	// Metadata and Digest describe the running version, or else the newest installed one. They are empty if this node
	// lacks the plugin.
	Metadata sdk.Metadata
	Digest   string
	// Setting is the cluster's setting, or empty if there is none.
	Setting Setting
	State   State
	// Err is the reason that an enabled plugin is not running.
	Err error
	// Suspended is true while its hooks are not called, after too many consecutive failures.
	Suspended bool
	// Running counts the hooks in flight, including those that timed out and have not returned.
	Running int
}

// Status returns the status of every installed or configured plugin, ordered by name.
func (h *Host) Status() []Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := make([]Status, 0, len(h.plugins))
	for _, name := range sortedKeys(h.plugins) {
		e := h.plugins[name]
		s := Status{Metadata: sdk.Metadata{Name: name}, Setting: e.setting, State: e.state, Err: e.err}
		if len(e.sources) > 0 {
			s.Metadata, s.Digest = e.sources[0].Metadata(), e.sources[0].Digest()
		}
		if i := e.running; i != nil {
			s.Metadata = i.meta
			s.Digest = i.digest
			s.Running = len(i.slots)
			s.Suspended = i.before.open(h.now) || i.after.open(h.now)
		}
		all = append(all, s)
	}
	return all
}
