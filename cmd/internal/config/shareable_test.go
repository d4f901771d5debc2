package config

import "testing"

func TestSharedSettingsHoldNoTokenOrUser(t *testing.T) {
	for _, c := range [][3]string{
		{"vault-url", "https://token@vault.example", "[redacted]"},
		{"vault-url", "https://vault.example/%token", "[redacted]"},
		{"embedding-url", "https://models.example?key=token", "https://models.example/[redacted]"},
		{"observatory-url", "https://hooks.example/token", "https://hooks.example/[redacted]"},
		{"otlp-endpoint", "user:token@collector:4317", "[redacted]"},
		{"extraction-rules", "user=ada", "[redacted]"},
		{"registry-url", "https://registry.example/", "https://registry.example/"},
		{"peer-addr", "10.0.0.1:50052", "10.0.0.1:50052"},
	} {
		if got := redactForSharing(c[0], c[1]); got != c[2] {
			t.Errorf("--%s %s: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
}
