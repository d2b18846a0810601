// Package certs reads the TLS credentials of a node's connections, and makes the warnings about their
// expiry.
package certs

import (
	"fmt"
	"sync"
	"time"

	"github.com/urbd/urbd/transport/ktls"
)

const (
	expiryNotice    = 30 * 24 * time.Hour // Warnings begin this long before a certificate expires.
	warningInterval = 24 * time.Hour      // The same warning is logged at most this often.
)

// Cache is shared by all resources of a node, so that hundreds of connections neither read the same files
// nor log the same warning hundreds of times. The zero value is ready for use.
type Cache struct {
	Files []string // The configuration files of tlshd; nil means ktls.ConfigFiles.

	mu     sync.Mutex
	loaded map[ktls.Keys]loadedCredentials
	warned map[string]time.Time // When each warning was logged.
}

type loadedCredentials struct {
	*ktls.Credentials
	err error
	at  time.Time
}

// Load returns the credentials for keys. It reads them again if it last read them before since.
func (c *Cache) Load(keys ktls.Keys, since time.Time) (*ktls.Credentials, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, ok := c.loaded[keys]
	if !ok || l.at.Before(since) {
		files := c.Files
		if files == nil {
			files = ktls.ConfigFiles
		}
		l.at = time.Now()
		l.Credentials, l.err = ktls.Load(keys, files...)
		if c.loaded == nil {
			c.loaded = map[ktls.Keys]loadedCredentials{}
		}
		c.loaded[keys] = l
	}
	return l.Credentials, l.err
}

// WarningDue reports whether a warning should be logged now. If so, it notes the warning as logged.
func (c *Cache) WarningDue(warning string, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for text, at := range c.warned {
		if now.Sub(at) >= warningInterval {
			delete(c.warned, text)
		}
	}
	if _, logged := c.warned[warning]; logged {
		return false
	}
	if c.warned == nil {
		c.warned = map[string]time.Time{}
	}
	c.warned[warning] = now
	return true
}

// ExpiryWarning returns the warning about a certificate that has expired or will do so soon, and "" for
// any other.
func ExpiryWarning(e ktls.Expiry, peer string, now time.Time) string {
	if e.At.Sub(now) > expiryNotice {
		return ""
	}
	verb, whose, todo := "expires", "this node", "Renew it"
	if now.After(e.At) {
		verb = "expired"
	}
	if e.Peers {
		whose, todo = peer, "Renew it; this node sees the new one at the next connect"
	}
	return fmt.Sprintf("The certificate %q, which %s needs, %s at %s. No new connection can be made after that. %s",
		e.Subject, whose, verb, e.At.UTC().Format(time.RFC3339), todo)
}
