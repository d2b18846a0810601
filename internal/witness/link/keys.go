package link

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/textfile"
)

// This file has the witness's secrets. The witness makes one Token for each site, which is a group of resources, and
// the administrator gives it to "urbdadm init" or "apply". That command derives a Key for each server from the token,
// and writes it into the configuration. The witness derives the same key from the ID that a caller names, so it stores
// only the tokens.

// A Number names a site or a resource. It is random, and no secret.
type Number [8]byte

func (n Number) String() string { return hex.EncodeToString(n[:]) }

// ParseNumber reads what Number.String has returned.
func ParseNumber(text string) (n Number, ok bool) {
	b, _ := hex.DecodeString(text) // The comparison below finds every fault.
	copy(n[:], b)
	return n, n.String() == text
}

// An ID names the link between one server of a resource and its witness.
type ID struct {
	Site, Resource Number
	Node           uint8 // The server's node-id.
}

const idLen = 2*len(Number{}) + 1

func (id ID) bytes() []byte { return slices.Concat(id.Site[:], id.Resource[:], []byte{id.Node}) }

func idFrom(b []byte) ID { return ID{Site: Number(b), Resource: Number(b[8:]), Node: b[16]} }

type secret [20]byte

// The prefixes tell a token from a key, and name the version of both. A key has to fit into a shared-secret.
const tokenPrefix, keyPrefix = "urbdw1", "w1"

var letters = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// decode returns the n bytes behind a prefix, or nil.
func decode(text, prefix string, n int) []byte {
	b, err := letters.DecodeString(strings.TrimPrefix(text, prefix))
	if err != nil || len(b) != n || prefix+letters.EncodeToString(b) != text {
		return nil
	}
	return b
}

// A Token lets a site register resources with the witness that has made it.
type Token struct{ secret secret }

// NewToken makes the token of a new site.
func NewToken() (t Token) {
	_, _ = rand.Read(t.secret[:]) // It never fails.
	return t
}

// Site returns the number of the token's site. In the token's text it also serves as a checksum.
func (t Token) Site() Number {
	sum := sha256.Sum256(append([]byte("urbd witness site 1"), t.secret[:]...))
	return Number(sum[:])
}

func (t Token) String() string {
	site := t.Site()
	return tokenPrefix + letters.EncodeToString(slices.Concat(site[:], t.secret[:]))
}

var errNoToken = errors.New("that is no token of a witness, or it was not copied whole. 'urbd witness token SITE' prints it on the witness")

// ParseToken reads what Token.String has returned. White space around it does not matter.
func ParseToken(text string) (Token, error) {
	b := decode(strings.TrimSpace(text), tokenPrefix, len(Number{})+len(secret{}))
	if b == nil {
		return Token{}, errNoToken
	}
	t := Token{secret(b[len(Number{}):])}
	if t.Site() != Number(b) {
		return Token{}, errNoToken
	}
	return t, nil
}

// ReadToken reads a token from a file or a pipe, or from standard input if path is "-". The file may also have the line
// that a witness prints at its first start.
func ReadToken(path string) (Token, error) {
	file := os.Stdin
	if path != "-" {
		var err error
		if file, err = os.Open(path); err != nil {
			return Token{}, fmt.Errorf("read the token: %w", err)
		}
		defer file.Close()
	}
	text, err := stored.Kind{Limit: 4096}.ReadAll(path, file)
	if err != nil {
		return Token{}, err
	}
	t, err := ParseToken(strings.TrimPrefix(strings.TrimSpace(string(textfile.Decode(text))), "token:"))
	if err != nil {
		return t, fmt.Errorf("%s: %w", path, err)
	}
	return t, nil
}

// A Key is the shared secret of one link, together with the link's ID.
type Key struct {
	ID
	secret secret
}

// Key returns the key of one of the site's links.
func (t Token) Key(resource Number, node uint8) Key {
	id := ID{t.Site(), resource, node}
	b, err := hkdf.Key(sha256.New, t.secret[:], []byte("urbd witness link 1"), string(id.bytes()), len(secret{}))
	if err != nil {
		panic("link: derive a key: " + err.Error())
	}
	return Key{id, secret(b)}
}

// NewKeys returns a key for each server of a resource that is new to the witness, and so has no vote there.
func (t Token) NewKeys(nodes ...uint8) (keys []Key) {
	var resource Number
	_, _ = rand.Read(resource[:]) // It never fails.
	for _, node := range nodes {
		keys = append(keys, t.Key(resource, node))
	}
	return keys
}

// KeyFor returns a key of a resource that is new to the witness, and whose number tells for which servers it was made.
// servers is any text that changes when one of them is replaced.
func (t Token) KeyFor(servers string) Key {
	return t.Key(t.marked(t.NewKeys(0)[0].Resource, servers), 0)
}

// IsFor reports whether the key is a sibling of one that KeyFor has made with these arguments.
func (k Key) IsFor(t Token, servers string) bool {
	return k.IsOf(t) && k.Resource == t.marked(k.Resource, servers)
}

// marked replaces the last three bytes of a number with a checksum of the other five and of servers.
func (t Token) marked(n Number, servers string) Number {
	const random = 5
	sum, err := hkdf.Key(sha256.New, t.secret[:], []byte("urbd witness servers 1"), string(n[:random])+servers, len(n)-random)
	if err != nil {
		panic("link: mark a number: " + err.Error())
	}
	copy(n[random:], sum)
	return n
}

// IsOf reports whether the key was made from a token.
func (k Key) IsOf(t Token) bool { return k == k.Sibling(t, k.Node) }

// Sibling returns the key of another server of the same resource.
func (k Key) Sibling(t Token, node uint8) Key { return t.Key(k.Resource, node) }

func (k Key) String() string {
	return keyPrefix + letters.EncodeToString(append(k.bytes(), k.secret[:]...))
}

// ParseKey reads what Key.String has returned.
func ParseKey(text string) (Key, error) {
	b := decode(text, keyPrefix, idLen+len(secret{}))
	if b == nil {
		return Key{}, errors.New("the shared-secret of a connection to a witness has to be the key that 'urbdadm apply --witness' writes")
	}
	return Key{idFrom(b), secret(b[idLen:])}, nil
}
