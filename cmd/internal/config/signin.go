package config

import (
	"crypto/rand"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

const signInPurpose secret.Purpose = "console sign-in v1"

// signInSecrets returns the source of the secrets that sign console sign-ins. They follow the cluster secrets through a
// rotation, and are in no backup. A node without peers has a random one.
func (c *Peers) signInSecrets() func() [][]byte {
	file, accepted := c.SecretFile, c.Secrets
	if len(accepted) == 0 {
		random := [][]byte{[]byte(rand.Text())}
		return func() [][]byte { return random }
	}
	var mu sync.Mutex
	return func() (keys [][]byte) {
		mu.Lock()
		defer mu.Unlock()
		if file != "" {
			if current, err := ReadSecrets(file); err == nil { // the peer port reports the error
				accepted = current
			}
		}
		for _, s := range accepted {
			keys = append(keys, s.Key(signInPurpose))
		}
		return keys
	}
}
