package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
)

const (
	// partBytes is how much of a module goes into one message.
	partBytes = 1 << 20
	// sendTimeout limits the transfer of a module to or from a member.
	sendTimeout = time.Minute
)

// askTimeout limits a status request to a member.
var askTimeout = 2 * time.Second

// Register adds the plugin service to the peer port.
func (f *Fleet) Register(to grpc.ServiceRegistrar) {
	graphgrpc.RegisterPluginPeerServiceServer(to, &peerServer{fleet: f})
}

// peerServer answers the other members.
type peerServer struct {
	graphgrpc.UnimplementedPluginPeerServiceServer
	fleet *Fleet
}

// Plugins returns the status of this node's plugins.
func (p *peerServer) Plugins(context.Context, *peerpb.PluginsRequest) (*peerpb.PluginsReply, error) {
	return &peerpb.PluginsReply{Plugins: p.fleet.here()}, nil
}

// Keep stores a module, if this node's operator allows it.
func (p *peerServer) Keep(stream grpc.ClientStreamingServer[peerpb.ModulePart, peerpb.KeepReply]) error {
	digest, module, err := gather(stream.Recv)
	if err != nil {
		return err
	}
	if got := digestOf(module); got != digest {
		return fmt.Errorf("the module came with the SHA-256 %s, not %s", got, digest)
	}
	if _, err := p.fleet.keep(module); err != nil {
		return err
	}
	return stream.SendAndClose(&peerpb.KeepReply{})
}

// Fetch sends a module to the caller.
func (p *peerServer) Fetch(req *peerpb.FetchRequest, stream grpc.ServerStreamingServer[peerpb.ModulePart]) error {
	module, err := p.fleet.config.Shelf.Get(req.GetDigest())
	if err != nil {
		return err
	}
	return inParts(module, stream.Send)
}

// Try tests that a plugin starts on this node.
func (p *peerServer) Try(ctx context.Context, req *peerpb.TryRequest) (*peerpb.TryReply, error) {
	reply := &peerpb.TryReply{}
	if err := p.fleet.try(ctx, &logpb.PluginSetting{
		Name: req.GetName(), Digest: req.GetDigest(), OnError: req.GetOnError(), Priority: req.GetPriority(), Config: req.GetConfig(),
	}); err != nil {
		reply.Problem, reply.Missing = err.Error(), errors.Is(err, errMissing)
	}
	return reply, nil
}

// Reread rereads this node's plugin directories.
func (p *peerServer) Reread(context.Context, *peerpb.RereadRequest) (*peerpb.RereadReply, error) {
	return p.fleet.reread(), nil
}

// inParts sends a module.
func inParts(module []byte, send func(*peerpb.ModulePart) error) error {
	part := &peerpb.ModulePart{Digest: digestOf(module)}
	for {
		n := min(len(module), partBytes)
		part.Data, module = module[:n], module[n:]
		if err := send(part); err != nil {
			return err
		}
		if len(module) == 0 {
			return nil
		}
		part = &peerpb.ModulePart{}
	}
}

// gather receives the parts that inParts sends, and joins them. Only the first part has the digest.
func gather(receive func() (*peerpb.ModulePart, error)) (digest string, module []byte, err error) {
	for {
		part, err := receive()
		if errors.Is(err, io.EOF) {
			return digest, module, nil
		}
		if err != nil {
			return "", nil, err
		}
		digest += part.GetDigest()
		if len(module)+len(part.GetData()) > graph.MaxModuleBytes {
			return "", nil, fmt.Errorf("the module has more than %d bytes", graph.MaxModuleBytes)
		}
		module = append(module, part.GetData()...)
	}
}

// here returns this node's status for every plugin that it has or should have.
func (f *Fleet) here() []*peerpb.NodePlugin {
	var all []*peerpb.NodePlugin
	status := f.config.Host.Status()
	for _, s := range f.ownSources() { // a host that was just started does not know them yet
		m := s.Metadata()
		if !slices.ContainsFunc(status, func(known plugin.Status) bool { return known.Metadata.Name == m.Name }) {
			status = append(status, plugin.Status{Metadata: m, Digest: s.Digest(), State: plugin.Registered})
		}
	}
	for _, s := range status {
		p := &peerpb.NodePlugin{Name: s.Metadata.Name, Digest: s.Digest, State: string(s.State)}
		if s.Err != nil {
			p.Problem = s.Err.Error()
		} else if s.Suspended {
			p.Problem = "it is suspended after repeated failures"
		}
		p.Digests = f.digests(p.Name)
		if s.Digest != "" {
			p.Metadata, _ = json.Marshal(s.Metadata) // strings and numbers always encode
		}
		all = append(all, p)
	}
	return all
}

// digests returns the digests of this node's versions of a plugin.
func (f *Fleet) digests(name string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []string
	for _, s := range slices.Concat(f.inFolders, f.config.BuiltIn) {
		if s.Metadata().Name == name {
			all = append(all, s.Digest())
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(f.loaded)) {
		if f.loaded[digest].Metadata().Name == name {
			all = append(all, digest)
		}
	}
	return all
}

// A report is a member's status of its plugins.
type report struct {
	member  Member
	plugins map[string]*peerpb.NodePlugin
	err     error
}

// reports requests the status of all members concurrently.
func (f *Fleet) reports(ctx context.Context) ([]report, error) {
	members, err := f.config.Members.Members()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	all := make([]report, len(members))
	var asking panics.Group
	for i, m := range members {
		all[i] = report{member: m, plugins: map[string]*peerpb.NodePlugin{}}
		asking.Go(func() {
			plugins := f.here
			if m.NodeID != f.config.NodeID {
				plugins = func() []*peerpb.NodePlugin {
					reply, err := ask(f, m, func(c graphgrpc.PluginPeerServiceClient) (*peerpb.PluginsReply, error) {
						return c.Plugins(ctx, &peerpb.PluginsRequest{})
					})
					all[i].err = err
					return reply.GetPlugins()
				}
			}
			for _, p := range plugins() {
				all[i].plugins[p.GetName()] = p
			}
		})
	}
	asking.Wait()
	return all, nil
}

// ask makes a call to another member.
func ask[R any](f *Fleet, m Member, do func(graphgrpc.PluginPeerServiceClient) (R, error)) (reply R, err error) {
	conn, err := f.config.Members.Connect(m)
	if err == nil {
		reply, err = do(graphgrpc.NewPluginPeerServiceClient(conn))
	}
	if err != nil {
		return reply, fmt.Errorf("%s: %w", m.NodeID, err)
	}
	return reply, nil
}

// others are the other members.
func (f *Fleet) others() ([]Member, error) {
	members, err := f.config.Members.Members()
	var others []Member
	for _, m := range members {
		if m.NodeID != f.config.NodeID {
			others = append(others, m)
		}
	}
	return others, err
}

// fetchFromMembers fetches a module from the first member that supplies it.
func (f *Fleet) fetchFromMembers(ctx context.Context, digest string) ([]byte, error) {
	others, err := f.others()
	if err != nil {
		return nil, err
	}
	problems := []error{errors.New("no member supplied it")}
	for _, m := range others {
		module, err := f.fetchFrom(ctx, m, digest)
		if err == nil {
			return module, nil
		}
		problems = append(problems, err)
	}
	return nil, errors.Join(problems...)
}

func (f *Fleet) fetchFrom(ctx context.Context, m Member, digest string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	return ask(f, m, func(c graphgrpc.PluginPeerServiceClient) ([]byte, error) {
		stream, err := c.Fetch(ctx, &peerpb.FetchRequest{Digest: digest})
		if err != nil {
			return nil, err
		}
		_, module, err := gather(stream.Recv)
		if err == nil && digestOf(module) != digest {
			err = fmt.Errorf("it supplied a module with the SHA-256 %s, not %s", digestOf(module), digest)
		}
		return module, err
	})
}

// send sends a module to all other members concurrently. Every voter must accept it; non-voters can fetch it later.
func (f *Fleet) send(ctx context.Context, module []byte) error {
	others, err := f.others()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	problems := make([]error, len(others))
	var sending panics.Group
	for i, m := range others {
		sending.Go(func() {
			_, err := ask(f, m, func(c graphgrpc.PluginPeerServiceClient) (*peerpb.KeepReply, error) {
				stream, err := c.Keep(ctx)
				if err != nil {
					return nil, err
				}
				if err := inParts(module, stream.Send); err != nil && !errors.Is(err, io.EOF) {
					return nil, err
				}
				return stream.CloseAndRecv() // also returns why the member stopped reading
			})
			if m.Voter {
				problems[i] = err
			}
		})
	}
	sending.Wait()
	return errors.Join(problems...)
}

// try starts a plugin on this node and shuts it down again.
func (f *Fleet) try(ctx context.Context, s *logpb.PluginSetting) error {
	wanted := f.settingOf(s)
	source := f.find(s.Name, wanted.Digest)
	if source == nil {
		return errMissing
	}
	f.following.Lock()
	f.hostLocked(source)
	f.following.Unlock()
	return f.config.Host.Check(ctx, wanted)
}

var errMissing = errors.New("this node does not have the plugin")

// reread rereads the plugin directories.
func (f *Fleet) reread() *peerpb.RereadReply {
	problems := f.readFolders()
	f.follow(context.Background())
	f.mu.Lock()
	reply := &peerpb.RereadReply{Plugins: int32(len(f.inFolders))}
	f.mu.Unlock()
	for _, p := range problems {
		reply.Problems = append(reply.Problems, p.Error())
	}
	return reply
}
