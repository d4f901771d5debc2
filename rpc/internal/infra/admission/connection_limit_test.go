package admission

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
)

func TestConnectionsAreLimited(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	open := 0
	lis := LimitListener(inner, 1, 0, func(delta int) { open += delta }, nil)
	dial := func() net.Conn {
		c, err := net.Dial("tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	a, b := dial(), dial()
	defer a.Close()
	defer b.Close()
	first, err := lis.Accept()
	if err != nil {
		t.Fatal(err)
	}
	second := make(chan net.Conn)
	go func() {
		c, _ := lis.Accept()
		second <- c
	}()
	select {
	case <-second:
		t.Fatal("two connections are open")
	default:
	}
	_ = first.Close()
	_ = first.Close()
	c := <-second
	ended := make(chan error, 1)
	go func() {
		_, err := lis.Accept()
		ended <- err
	}()
	_ = lis.Close()
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept after close: %v", err)
	}
	_ = c.Close()
	if open != 0 {
		t.Errorf("%d connections are counted open", open)
	}
	if _, err := lis.Accept(); err == nil {
		t.Error("a closed listener accepts")
	}
}

// A connection over the limit of its address is closed and takes no slot from other addresses.
func TestConnectionsPerAddressAreLimited(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var open, refused atomic.Int32
	lis := LimitListener(inner, 10, 2, func(delta int) { open.Add(int32(delta)) }, func() { refused.Add(1) })
	accepted := make(chan net.Conn, 10)
	go func() {
		for c, err := lis.Accept(); err == nil; c, err = lis.Accept() {
			accepted <- c
		}
		close(accepted)
	}()
	dial := func() net.Conn {
		c := must[net.Conn](t)(net.Dial("tcp", inner.Addr().String()))
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	dial()
	dial()
	first := <-accepted
	<-accepted
	over := dial()
	if _, err := over.Read(make([]byte, 1)); err == nil {
		t.Error("a third connection stays open")
	}
	_ = first.Close()
	dial()
	(<-accepted).Close()
	_ = lis.Close()
	if c, more := <-accepted; more {
		t.Errorf("%v was let in, too", c.RemoteAddr())
	}
	if open.Load() != 1 || refused.Load() != 1 {
		t.Errorf("%d connections are counted open and %d refused, want 1 of each", open.Load(), refused.Load())
	}
}
