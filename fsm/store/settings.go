package store

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

type message[M any] interface {
	*M
	proto.Message
}

// A named message is the value of a row of the system, whose key ends with its name.
type named[M any] interface {
	message[M]
	GetName() string
}

// Plugins are the settings of all plugins, in the order of names.
func (sn *Snapshot) Plugins() ([]*logpb.PluginSetting, error) {
	return settings[logpb.PluginSetting](sn.reader(), pluginPrefix)
}

// Plugins are those of the snapshot with what the batch has changed.
func (b *Batch) Plugins() ([]*logpb.PluginSetting, error) {
	return settings[logpb.PluginSetting](b.rows, pluginPrefix)
}

// PutPlugin stores the setting of a plugin, in place of an older one of that name.
func (b *Batch) PutPlugin(p *logpb.PluginSetting) { b.rows.set(pluginKey(p.Name), encodeSetting(p)) }

// RemovePlugin removes the setting of a plugin, which must be there.
func (b *Batch) RemovePlugin(name string) { b.removeSetting(pluginKey(name)) }

func (b *Batch) removeSetting(key []byte) {
	if b.take(key) == nil {
		panic("store: remove a missing row: " + Describe(key))
	}
}

// PluginsVersion counts what may have changed the settings of plugins since the store was opened, so that who follows them need not
// read them after each commit.
func (s *Store) PluginsVersion() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.plugins
}

// Jobs are the states of all jobs, in the order of names.
func (sn *Snapshot) Jobs() ([]*logpb.JobState, error) {
	return settings[logpb.JobState](sn.reader(), jobPrefix)
}

// Jobs are those of the snapshot with what the batch has changed.
func (b *Batch) Jobs() ([]*logpb.JobState, error) {
	return settings[logpb.JobState](b.rows, jobPrefix)
}

// PutJob stores the state of a job, in place of an older one of that name.
func (b *Batch) PutJob(j *logpb.JobState) { b.rows.set(jobKey(j.Name), encodeSetting(j)) }

// Policies returns the retention policies of `default`, by name.
func (sn *Snapshot) Policies() ([]*logpb.RetentionPolicy, error) {
	return settings[logpb.RetentionPolicy](sn.reader(), policyPrefix)
}

// Policies are those of the snapshot with what the batch has changed.
func (b *Batch) Policies() ([]*logpb.RetentionPolicy, error) {
	return settings[logpb.RetentionPolicy](b.rows, policyPrefix)
}

// PutPolicy stores a retention policy, in place of an older one of that name.
func (b *Batch) PutPolicy(p *logpb.RetentionPolicy) {
	b.rows.set(policyKeyOf(p)(p.Name), encodeSetting(p))
}

// RemovePolicy removes a retention policy of `default`, which must exist.
func (b *Batch) RemovePolicy(name string) { b.removeSetting(policyKey(name)) }

// Erasures are all erasures, in the order of names.
func (sn *Snapshot) Erasures() ([]*logpb.Erasure, error) {
	return settings[logpb.Erasure](sn.reader(), erasurePrefix)
}

// Erasures are those of the snapshot with what the batch has changed.
func (b *Batch) Erasures() ([]*logpb.Erasure, error) {
	return settings[logpb.Erasure](b.rows, erasurePrefix)
}

// PutErasure stores how far an erasure is, in place of what it was.
func (b *Batch) PutErasure(e *logpb.Erasure) { b.rows.set(erasureKey(e.Name), encodeSetting(e)) }

// RemoveErasure removes an erasure, which must be there.
func (b *Batch) RemoveErasure(name string) { b.removeSetting(erasureKey(name)) }

// ErasuresVersion counts what may have changed the erasures since the store was opened, as PluginsVersion does.
func (s *Store) ErasuresVersion() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.erasures
}

func settings[M any, P named[M]](rows reader, prefix []byte) (all []P, err error) {
	err = scan(rows, prefixRange(prefix), func(_, value []byte) (bool, error) {
		m, err := decodeSetting[M, P](value)
		all = append(all, m)
		return true, err
	})
	return all, err
}

// encodeSetting: format, message.
func encodeSetting(m proto.Message) []byte { return graph.Append([]byte{rowFormat}, m) }

func decodeSetting[M any, P named[M]](b []byte) (P, error) { return decodeMessage[M, P](b) }

func decodeMessage[M any, P message[M]](b []byte) (P, error) {
	p, m := parser{b: b}, P(new(M))
	p.format(rowFormat)
	if p.err != nil {
		return nil, p.err
	}
	if err := proto.Unmarshal(p.rest(), m); err != nil {
		return nil, fmt.Errorf("%w: %w", err, ErrDamaged)
	}
	return m, nil
}
