package server

import (
	"net"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

func TestWhereANodeListens(t *testing.T) {
	for _, tt := range []struct{ reached, listen, want string }{
		{"10.0.0.1:5", "", "10.0.0.1:5"}, {"[::1]:5", "", "[::1]:5"}, {"n1.example:5", "", ":5"}, {"localhost:5", "", "localhost:5"}, {"n1:5", "0.0.0.0:6", "0.0.0.0:6"},
	} {
		if got := listenAddress(tt.reached, tt.listen); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
	chosen := &net.TCPAddr{IP: net.IPv4zero, Port: 7}
	for reached, want := range map[string]string{"n1:5": "n1:5", "n1:0": "n1:7"} {
		if got := advertisedAddress(reached, chosen); got != want {
			t.Errorf("%s: got %s", reached, got)
		}
	}
	c := &config.Config{GRPCHost: "0.0.0.0", GRPCPort: 50051, Peers: config.Peers{PeerAddr: "n1.example:50052"}}
	if got := apiAddress(c, &listeners{}); got != "n1.example:50051" {
		t.Errorf("advertised API address is %s", got)
	}
	c.GRPCHost = "10.0.0.1"
	if got := apiAddress(c, &listeners{}); got != "10.0.0.1:50051" {
		t.Errorf("advertised API address is %s", got)
	}
}
