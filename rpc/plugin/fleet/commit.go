package fleet

// This file commits the changes of plugin settings to the log.

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxTries limits the attempts of a change that conflicts with concurrent ones.
const maxTries = 8

// change applies edit to a copy of a plugin's setting, or to its defaults, and commits the result if it is new. It
// returns once the setting is in effect on this node.
func (f *Fleet) change(ctx context.Context, name string, edit func(*view, *logpb.PluginSetting) error) (*pb.Plugin, error) {
	err := retryOnConflict(func() error {
		v, err := f.look(ctx)
		if err != nil {
			return err
		}
		before := v.setting(name)
		next := proto.CloneOf(before)
		if before == nil {
			m, digest, known := v.metadata(name, "", f.config.NodeID)
			if !known {
				return unknownPlugin(name)
			}
			next = defaults(m, digest)
		}
		if err := edit(v, next); err != nil {
			return err
		}
		if before != nil && proto.Equal(before, next) {
			return nil
		}
		return f.set(ctx, next)
	})
	if err != nil {
		return nil, err
	}
	return f.Show(ctx, name)
}

// retryOnConflict applies a change, and retries it after a concurrent update.
func retryOnConflict(change func() error) (err error) {
	for range maxTries {
		err = change()
		if !errors.Is(err, graph.Stale) {
			break
		}
	}
	return err
}

// set commits a setting.
func (f *Fleet) set(ctx context.Context, s *logpb.PluginSetting) error {
	if f.config.Permit != nil {
		if err := f.config.Permit(s); err != nil {
			return err
		}
	}
	return f.propose(ctx, &logpb.Command{Operation: &logpb.Command_SetPlugin{SetPlugin: &logpb.SetPlugin{Setting: s}}})
}

// propose commits a command, and waits until it is in effect on this node.
func (f *Fleet) propose(ctx context.Context, c *logpb.Command) error {
	c.RequestId = fsm.MintRequestID(time.Now(), rand.Reader)
	c.Fingerprint = c.RequestId
	command, err := fsm.EncodeCommand(c)
	if err != nil {
		return err
	}
	result, err := f.config.Log.Propose(ctx, command)
	if err = cmp.Or(err, result.Err); err != nil {
		return err
	}
	if err := f.config.Machine.WaitRevision(ctx, result.Revision); err != nil {
		return err
	}
	f.follow(context.Background())
	return nil
}
