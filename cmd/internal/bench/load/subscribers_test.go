package load

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
)

// An etcdWatch is a range of keys, and the stream that gets its puts.
type etcdWatch struct {
	from, end string
	stream    grpc.ServerStream
}

// watch confirms a watch, and sends the later puts of its range until the stream ends.
func (f *etcdFake) watch(request []byte, stream grpc.ServerStream) error {
	create, _ := bytesField(request, etcdCreateRequest) // a malformed request watches nothing
	from, _ := bytesField(create, etcdKey)
	end, _ := bytesField(create, etcdRangeEnd)
	f.mu.Lock()
	f.watches = append(f.watches, etcdWatch{string(from), string(end), stream})
	err := stream.SendMsg(new([]byte))
	f.mu.Unlock()
	<-stream.Context().Done()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watches = slices.DeleteFunc(f.watches, func(w etcdWatch) bool { return w.stream == stream })
	return err
}

func (f *etcdFake) notifyLocked(key []byte) {
	event := appendBytesField(nil, etcdEventPair, appendBytesField(nil, etcdFoundKey, key))
	response := appendBytesField(nil, etcdEvents, event)
	for _, w := range f.watches {
		if w.from <= string(key) && string(key) < w.end {
			_ = w.stream.SendMsg(&response) // the run reports an event that is missing
		}
	}
}

func TestNoResultUnlessEachSubscriberGetsItsWritesOnce(t *testing.T) {
	for received, want := range map[string]string{
		"a b": "", "a": "have not arrived", "a a": "are not those", "a b b": "are not those", "a other": "are not those",
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newAudience(2)
			a.watchers = []*watcher{{audience: a}}
			a.acknowledged(0, []byte("a"))
			a.acknowledged(0, []byte("b"))
			a.acknowledged(1, []byte("other"))
			for name := range strings.FieldsSeq(received) {
				a.watchers[0].saw([]byte(name))
			}
			_, err := a.verify(t.Context())
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("after the events %q: %v, want %q", received, err, want)
			}
		})
	}
}
