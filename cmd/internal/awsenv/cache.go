package awsenv

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// rereadInterval is how long credentials without an expiry are cached, so that rotated keys in a file take effect.
	rereadInterval = 5 * time.Minute
	// retryInterval is the longest wait after a failed refresh.
	retryInterval = 10 * time.Second
)

// cache is a [credentials.Provider] that refreshes credentials after four fifths of their lifetime. If a refresh fails, it
// serves the old ones until they expire. The [credentials.Credentials] around it serializes all calls.
type cache struct {
	source    source
	now       func() time.Time
	value     credentials.Value
	refreshAt time.Time
}

func (c *cache) IsExpired() bool { return !c.now().Before(c.refreshAt) }

func (c *cache) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func (c *cache) RetrieveWithCredContext(caller *credentials.CredContext) (credentials.Value, error) {
	ctx := context.Background()
	if caller != nil && caller.Context != nil {
		ctx = caller.Context
	}
	v, err := c.source.fetch(ctx)
	lacksKey := v.AccessKeyID == "" || v.SecretAccessKey == ""
	if err == nil && !v.SignerType.IsAnonymous() && lacksKey {
		err = errors.New("it returned no access key")
	}
	now := c.now()
	switch {
	case err == nil && v.Expiration.IsZero():
		c.value = v
		c.refreshAt = now.Add(rereadInterval)
	case err == nil:
		c.value = v
		c.refreshAt = now.Add(v.Expiration.Sub(now) / 5 * 4)
	case now.Before(c.value.Expiration):
		c.refreshAt = now.Add(min(retryInterval, c.value.Expiration.Sub(now)))
	case c.source.optional && c.value.AccessKeyID == "":
		c.value = credentials.Value{SignerType: credentials.SignatureAnonymous}
		c.refreshAt = now.Add(retryInterval)
	default:
		return credentials.Value{}, fmt.Errorf("get AWS credentials: %w", err)
	}
	return c.value, nil
}
