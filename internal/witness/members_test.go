package witness

import (
	"errors"
	"testing"

	"github.com/urbd/urbd/internal/witness/link"
)

func (r *rig) refuses(k link.Key, desc *link.Resource) {
	r.t.Helper()
	if _, err := tryLink(r.dial(), k, desc); err != link.ErrNoMember {
		r.t.Errorf("the link of node-id %d: %v", k.Node, err)
	}
}

// The package e2e has the same with a record.
func TestServerThatHasLeftIsRefused(t *testing.T) {
	r := newRig(t, Config{})
	keys := must(r.Folder.Token("shop")).NewKeys(0, 1, 3)
	replaced := demo(0)
	replaced.Servers = 0b1001

	// The witness hears of the change only when the former server is back.
	former := r.link(keys[1], demo(0))
	r.refuses(keys[2], replaced)
	isAlive(t, r.link(keys[0], replaced))
	awaitEnd(t, former)
	r.refuses(keys[1], demo(0))

	r.stop()
	r = newRig(t, r.Config)
	r.refuses(keys[1], demo(0))
	successor := r.link(keys[2], replaced)
	if err := link.Remove(t.Context(), r.address, keys[1]); !errors.Is(err, link.ErrNoMember) {
		t.Errorf("the removal by the former server: %v", err)
	}
	isAlive(t, successor)
}

func TestBarredKeysRegisterNothing(t *testing.T) {
	r := newRig(t, Config{})
	token := must(r.Folder.Token("shop"))
	keys := token.NewKeys(0, 1)
	ended := r.link(keys[0], demo(0))
	if err := link.Bar(t.Context(), r.address, keys[0]); err != nil {
		t.Fatal(err)
	}
	awaitEnd(t, ended)
	r.refuses(keys[1], demo(0))
	r.stop()
	r = newRig(t, r.Config)
	r.refuses(keys[1], demo(0))
	if left := must(r.Folder.registered(token.Site())); len(left) != 0 {
		t.Errorf("the site has %v", left)
	}
}

func TestKeyTellsItsServers(t *testing.T) {
	token := link.NewToken()
	key := token.KeyFor("alpha beta").Sibling(token, 1)
	if !key.IsFor(token, "alpha beta") || key.IsFor(token, "alpha delta") || key.IsFor(link.NewToken(), "alpha beta") || key.Resource == token.KeyFor("alpha beta").Resource {
		t.Errorf("%v does not fit only its servers, or is not new", key.ID)
	}
}
