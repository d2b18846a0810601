package knownpeers

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file has this node's private key, by which its peers recognise it. The key is created on first use, and is used
// only once it is stored durably. All file access runs in the background, because the file system may hang.

// fileTimeout is how long anybody waits for a file, because a file system may hang.
const fileTimeout = 2 * time.Second

var (
	keyFile = stored.Kind{IsPrivate: true, Next: "It is written anew. If the peers then refuse this node, 'urbdadm health' there says what to do"}
	keyCopy = stored.Kind{IsPrivate: true, IsVolatile: true}
)

type storedKey struct {
	Seed []byte `json:"seed"`
}

// OwnKey is the key of this node. It has a copy in the run directory, so that a folder which is lost while the machine
// runs costs the next daemon nothing.
type OwnKey struct {
	Roots       statefile.Roots
	WhyVolatile func(folder string) string // It returns "" for a folder that outlasts a reboot.
	OnError     func(error)

	mu       sync.Mutex
	key      ed25519.PrivateKey
	checking context.Context // It is nil unless the files are being checked. It ends when the check does, or after fileTimeout.
}

// Await reads the key, and makes or restores its file if that is missing. If that takes long, it goes on after Await.
func (k *OwnKey) Await(ctx context.Context) {
	if _, checking := k.beginCheck(); checking != nil {
		select {
		case <-checking.Done():
		case <-ctx.Done():
		}
	}
}

// Latest returns the key without waiting, or nil if there is none so far. It also starts a check of the files, so a
// node whose folder was slow, unreadable or not yet mounted has its key at a later call.
func (k *OwnKey) Latest() ed25519.PrivateKey {
	key, _ := k.beginCheck()
	return key
}

// WriteBack restores the file of a key that is in use. It returns why that file still cannot be read.
func (k *OwnKey) WriteBack() error {
	k.mu.Lock()
	hasKey := k.key != nil
	k.mu.Unlock()
	if !hasKey {
		return nil
	}
	for checks := 0; ; checks++ {
		_, err := readKey(keyFile, statefile.NodeKey.Path(k.Roots[statefile.VarLib]))
		if err == nil || checks == 2 { // The first check may have begun before the loss.
			return err
		}
		k.Await(context.Background())
	}
}

// PublicKey returns the public key that a node has stored, or nil. It changes no file.
func PublicKey(roots statefile.Roots) ed25519.PublicKey {
	key, err := readKey(keyFile, statefile.NodeKey.Path(roots[statefile.VarLib]))
	if err != nil {
		key, err = readKey(keyCopy, statefile.NodeKeyCopy.Path(roots[statefile.Run]))
	}
	if err != nil {
		return nil
	}
	return key.Public().(ed25519.PublicKey)
}

// beginCheck returns the key that is known now, and the context of the check that is under way. That is nil if the
// daemon has no folder.
func (k *OwnKey) beginCheck() (ed25519.PrivateKey, context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.checking == nil && k.Roots[statefile.VarLib] != "" {
		var end context.CancelFunc
		k.checking, end = context.WithTimeout(context.Background(), fileTimeout)
		go k.check(k.key, end)
	}
	return k.key, k.checking
}

func (k *OwnKey) check(had ed25519.PrivateKey, end context.CancelFunc) {
	defer end()
	path, copyPath := statefile.NodeKey.Path(k.Roots[statefile.VarLib]), statefile.NodeKeyCopy.Path(k.Roots[statefile.Run])
	key, err := readKey(keyFile, path)
	copied, _ := readKey(keyCopy, copyPath) // A copy that cannot be used is written again.
	if err != nil {
		if key = had; key == nil {
			key = copied
		}
		k.set(key) // The write may hang.
		key = k.replace(path, key, err)
	}
	if key != nil && !key.Equal(copied) {
		k.report(keyCopy.Write(copyPath, storedKey{key.Seed()}))
	}
	k.set(key)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.checking = nil
}

func (k *OwnKey) set(key ed25519.PrivateKey) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.key = key
}

// replace writes the file, which could not be read, and returns the key that counts. had may be nil.
func (k *OwnKey) replace(path string, had ed25519.PrivateKey, unread error) ed25519.PrivateKey {
	if !errors.Is(unread, fs.ErrNotExist) {
		k.report(unread)
	}
	if !isLost(unread) || k.WhyVolatile(filepath.Dir(path)) != "" {
		return had
	}
	key := had
	if key == nil {
		seed := make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(seed) // It never fails.
		key = ed25519.NewKeyFromSeed(seed)
	}
	if err := keyFile.Write(path, storedKey{key.Seed()}); err != nil {
		k.report(err)
		return had
	}
	return key
}

func (k *OwnKey) report(err error) {
	if err != nil {
		k.OnError(err)
	}
}

// isLost reports whether a file that could not be read may be overwritten. After other errors it may yet come back.
func isLost(unread error) bool {
	refusal, isRefused := errors.AsType[*stored.Error](unread)
	_, isOfDisk := errors.AsType[*fs.PathError](unread)
	return errors.Is(unread, fs.ErrNotExist) || isRefused && !refusal.IsOfLaterRelease && !isOfDisk
}

func readKey(kind stored.Kind, path string) (ed25519.PrivateKey, error) {
	var file storedKey
	if err := kind.Read(path, &file); err != nil {
		return nil, err
	}
	if len(file.Seed) != ed25519.SeedSize {
		return nil, kind.Refuse(path, fmt.Errorf("its key has %d bytes", len(file.Seed)))
	}
	return ed25519.NewKeyFromSeed(file.Seed), nil
}
