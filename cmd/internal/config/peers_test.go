package config

import "testing"

func TestSplitAddress(t *testing.T) {
	for _, tt := range []struct{ address, host, port string }{
		{"10.0.0.1", "10.0.0.1", "1"},
		{"10.0.0.1:7", "10.0.0.1", "7"},
		{"n1.example", "n1.example", "1"},
		{"n1.example:7", "n1.example", "7"},
		{"fd00::5", "fd00::5", "1"},
		{"[fd00::5]", "fd00::5", "1"},
		{"[fd00::5]:7", "fd00::5", "7"},
		{"fd00::5:50053", "fd00::5", "50053"},
		{"fd00:::50053", "fd00::", "50053"},
		{"fd00:1:2:3:4:5:6:7:7946", "fd00:1:2:3:4:5:6:7", "7946"},
		{"fd00::5:7946", "fd00::5:7946", "1"}, // a valid address as it stands
		{"a:1:2", "", ""},
		{"fd00::5::50053", "", ""},
		{"", "", ""},
	} {
		host, port, err := splitAddress(tt.address, "1")
		if host != tt.host || port != tt.port || (err != nil) != (tt.host == "") {
			t.Errorf("%q: got %q, %q, %v; want %q, %q", tt.address, host, port, err, tt.host, tt.port)
		}
	}
}
