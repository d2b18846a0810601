package knownpeers

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file stores the public keys that a resource has pinned for its peers, much like ssh's known_hosts. A peer's
// first key is remembered, and another one is refused until an administrator accepts it. If the file cannot be read,
// all keys count as lost, and every peer is refused.

var bookFile = stored.Kind{Next: "Make sure that each peer is the right machine, and run 'urbdadm accept-peer' for it"}

type entry struct {
	NodeID uint32 `json:"node_id"`
	Host   string `json:"host"`
	Key    []byte `json:"key"`
}

// pages is the content of the book's file.
type pages struct {
	Peers        []entry `json:"peers"`
	WaivesSecret bool    `json:"excuses_secret,omitempty"`

	// These two have a bit for each node-id.
	Lost     uint32 `json:"lost,omitzero"`     // Its key may have been in a file that could not be read.
	Accepted uint32 `json:"accepted,omitzero"` // An administrator has given its key up, and no other has come since.
}

// A Book has the keys that one resource remembers of its peers.
type Book struct {
	home *statefile.Home

	storing sync.Mutex // It is held while the file is written.

	mu           sync.Mutex
	pages        pages
	hasForgotten bool // The file may have a key that the pages lack.
	keepsFile    bool // The file could not be read, so only a key that is forgotten replaces it.
}

// Open reads the book of a resource. Without a file the book is empty. The book works also after an
// error, and has lost the keys of all peers then.
func Open(home *statefile.Home) (*Book, error) {
	b := &Book{home: home}
	if !home.Stores() {
		return b, nil
	}
	err := home.Use(statefile.Peers, func(path string) error { return bookFile.Read(path, &b.pages) })
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return b, nil
	}
	b.pages.Lost, b.keepsFile = math.MaxUint32, true
	return b, err
}

// WaivesSecret reports whether the resource admits a peer that cannot be asked for the shared-secret. Only a file of
// release 0.6 says so, for a resource that had such peers under 0.5. An upgrade must not disconnect such nodes.
func (b *Book) WaivesSecret() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pages.WaivesSecret
}

// NodeIDs returns a bit for the node-id of each peer whose key is known or lost.
func (b *Book) NodeIDs() (set uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.pages.Peers {
		set |= 1 << e.NodeID
	}
	return set | b.pages.Lost
}

// IsLost reports whether the key of a peer may have been in a file that could not be read. No machine is accepted as
// that peer then.
func (b *Book) IsLost(nodeID uint32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pages.Lost&(1<<nodeID) != 0
}

// IsAccepted reports whether Accept has given up the key of a peer, and no other has been remembered since.
func (b *Book) IsAccepted(nodeID uint32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pages.Accepted&(1<<nodeID) != 0
}

// Known returns the key of a peer, or nil.
func (b *Book) Known(nodeID uint32, host string) ed25519.PublicKey {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.find(nodeID, host)
}

func (b *Book) find(nodeID uint32, host string) ed25519.PublicKey {
	for _, e := range b.pages.Peers {
		if e.NodeID == nodeID && e.Host == host {
			return e.Key
		}
	}
	return nil
}

// Remember notes the key of a peer in memory. It returns false if another one is known or lost.
func (b *Book) Remember(nodeID uint32, host string, key ed25519.PublicKey) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if known := b.find(nodeID, host); known != nil || b.pages.Lost&(1<<nodeID) != 0 {
		return known.Equal(key)
	}
	b.pages.Accepted &^= 1 << nodeID
	b.pages.Peers = append(without(b.pages.Peers, 1<<nodeID), entry{nodeID, host, key})
	return true
}

// Forget removes keys from memory. nodeIDs has a bit for each peer.
func (b *Book) Forget(nodeIDs uint32) { b.forget(nodeIDs, 0) }

// Accept is Forget for peers that stay, and whose next machine an administrator vouches for.
func (b *Book) Accept(nodeIDs uint32) { b.forget(nodeIDs, nodeIDs) }

func (b *Book) forget(nodeIDs, accepted uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	left := without(b.pages.Peers, nodeIDs)
	b.hasForgotten = b.hasForgotten || len(left) < len(b.pages.Peers) || b.pages.Lost&nodeIDs != 0
	b.pages.Peers = left
	b.pages.Lost &^= nodeIDs
	b.pages.Accepted = b.pages.Accepted&^nodeIDs | accepted
}

func without(all []entry, nodeIDs uint32) []entry {
	return slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return nodeIDs&(1<<e.NodeID) != 0 })
}

// Store brings the file up to date. If that takes long, Store fails, and the write goes on.
func (b *Book) Store() error {
	if !b.home.Stores() {
		return nil
	}
	done := make(chan error, 1)
	go func() {
		b.storing.Lock()
		defer b.storing.Unlock()
		done <- b.home.Use(statefile.Peers, b.write)
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(fileTimeout):
		return fmt.Errorf("%s has not been written within %v", b.home.Path(statefile.Peers), fileTimeout)
	}
}

func (b *Book) write(path string) error {
	b.mu.Lock()
	now, hasForgotten, keepsFile := b.pages, b.hasForgotten, b.keepsFile
	b.hasForgotten, b.keepsFile = false, keepsFile && !hasForgotten
	b.mu.Unlock()
	text, err := bookFile.Encode(now)
	if err != nil || keepsFile && !hasForgotten || bookFile.Has(path, text) {
		return err
	}
	err = bookFile.WriteBytes(path, text)
	// A full disk still lets a file go. With the old key in it, the node would refuse its peer after a reboot.
	// A damaged file stays, because without it the other peers would not be refused.
	if err != nil && hasForgotten && now.Lost == 0 && atomicfile.Remove(path) != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.hasForgotten = true
	}
	return err
}
