package witness

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/transport/wire"
)

func TestSitesAreApart(t *testing.T) {
	r := newRig(t, Config{SiteLimit: 2})
	shop, office := must(r.Folder.Token("shop")), must(r.Folder.Token("office"))
	ours := shop.NewKeys(0)[0]
	kept := r.link(ours, demo(0))

	// The other site has the same name and the same number, and then fills its share.
	theirs := office.Key(ours.Resource, 0)
	r.link(theirs, demo(0, 1))
	if _, err := tryLink(r.dial(), office.NewKeys(0)[0], demo(0)); err != link.ErrFull {
		t.Errorf("a third volume: %v", err)
	}
	if err := link.Check(t.Context(), r.address, office); !errors.Is(err, link.ErrFull) {
		t.Errorf("the check of the full site: %v", err)
	}
	if err := link.Check(t.Context(), r.address, shop); err != nil {
		t.Errorf("the check of the other site: %v", err)
	}
	if n := len(r.site(office.Site()).allResources()); n != 1 {
		t.Errorf("the full site has %d resources in memory", n)
	}

	// Neither another site's key nor that of the resource's other server opens our link.
	for _, wrong := range []link.Key{theirs, ours.Sibling(shop, 1)} {
		wrong.ID = ours.ID
		if _, err := tryLink(r.dial(), wrong, demo(0)); err == nil {
			t.Error("a wrong key has got a link")
		}
		if link.Remove(t.Context(), r.address, wrong) == nil {
			t.Error("a wrong key has removed a resource")
		}
	}
	if err := errors.Join(link.Remove(t.Context(), r.address, theirs), link.Check(t.Context(), r.address, office)); err != nil {
		t.Errorf("a removal has not made room: %v", err)
	}
	isAlive(t, kept)
	if left, has := filesIn(r.Folder.ofSite(office.Site())), must(r.Folder.registered(shop.Site())); len(left) != 0 || len(has) != 1 {
		t.Errorf("office has %v, and shop has %v", left, has)
	}
}

func TestCrashEndsOneResource(t *testing.T) {
	r := newRig(t, Config{})
	token := must(r.Folder.Token("shop"))
	hit := token.NewKeys(0)[0]
	lost, kept := r.link(hit, demo(0)), r.link(token.NewKeys(0)[0], demo(0))
	r.inside(hit, func(*voter) { panic("planted") })
	awaitEnd(t, lost)
	isAlive(t, kept)
	isAlive(t, r.link(hit, demo(0)))
}

func TestServerWithANewAddressTakesItsLinkOver(t *testing.T) {
	r := newRig(t, Config{})
	k := must(r.Folder.Token("shop")).NewKeys(0)[0]
	old := r.link(k, demo(0))
	isAlive(t, r.link(k, demo(0)))
	awaitEnd(t, old)
}

func TestRevokedOrLostToken(t *testing.T) {
	r := newRig(t, Config{})
	revoked, other := must(r.Folder.Token("shop")), must(r.Folder.Token("office"))
	ended, kept := r.link(revoked.NewKeys(0)[0], demo(0)), r.link(other.NewKeys(0)[0], demo(0))
	if err := r.Folder.Revoke("shop"); err != nil {
		t.Fatal(err)
	}
	awaitEnd(t, ended)
	isAlive(t, kept)
	if err := link.Check(t.Context(), r.address, revoked); !errors.Is(err, link.ErrUnknownToken) {
		t.Errorf("the revoked token: %v", err)
	}
	if must(r.Folder.Token("shop")) == revoked || must(r.Folder.Token("office")) != other {
		t.Error("a revoked token has come back, or another one has changed")
	}

	// A damaged list ends no link, and a lost one ends all.
	if err := os.WriteFile(r.Folder.sitesPath(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if errors.Join(r.reload(), r.reload()) == nil { // One of them may give way to the witness's own.
		t.Fatal("the damage has not been noticed")
	}
	isAlive(t, kept)
	os.Remove(r.Folder.sitesPath())
	awaitEnd(t, kept)
	if len(must(r.Folder.registered(other.Site()))) != 1 {
		t.Error("the loss of the list has deleted a resource")
	}
}

func TestFolderServesOneWitness(t *testing.T) {
	r := newRig(t, Config{SiteLimit: 1})
	token := must(r.Folder.Token("shop"))
	k := token.NewKeys(0)[0]
	r.link(k, demo(0))
	if _, err := Open(r.Config); err == nil || !strings.Contains(err.Error(), "another witness") {
		t.Errorf("a second witness: %v", err)
	}
	r.stop()

	// A damaged registration still counts, and is written again.
	os.WriteFile(r.Folder.registrationPath(k.Site, k.Resource), []byte("junk"), 0o600)
	r = newRig(t, r.Config)
	if err := link.Check(t.Context(), r.address, token); !errors.Is(err, link.ErrFull) {
		t.Errorf("after a restart: %v", err)
	}
	r.link(k, demo(0))
	if err := registrationFile.Read(r.Folder.registrationPath(k.Site, k.Resource), new(registration)); err != nil {
		t.Error(err)
	}
	r.stop()
	os.WriteFile(r.Folder.sitesPath(), bytes.Replace(must(os.ReadFile(r.Folder.sitesPath())), []byte("shop"), []byte("chop"), 1), 0o600)
	if _, err := Open(r.Config); err == nil || !strings.Contains(err.Error(), "checksum") {
		t.Errorf("a damaged list of sites: %v", err)
	}
}

// A volume and its vote stay for as long as one server has the volume, even a server that is away during a restart.
func TestWitnessFollowsItsServers(t *testing.T) {
	r := newRig(t, Config{})
	token := must(r.Folder.Token("shop"))
	keys := token.NewKeys(0, 1, 3)
	shape := func(c net.Conn, desc *link.Resource, volumes int, peers ...uint8) {
		t.Helper()
		c.Write(link.MessageFrame(desc))
		isAlive(t, c)
		r.inside(keys[0], func(v *voter) {
			if has := slices.Sorted(maps.Keys(v.peers)); len(v.volumes) != volumes || !slices.Equal(has, peers) {
				t.Errorf("the core has %d volumes, and the peers %v", len(v.volumes), has)
			}
		})
	}
	r.link(keys[1], demo(0, 7))
	r.stop()
	vote := votes.File(r.Folder.ofSite(token.Site()), keys[0].Resource.String(), 2, 7)
	if err := votes.Store(t.Context(), vote, []byte("vote")); err != nil {
		t.Fatal(err)
	}

	r = newRig(t, r.Config)
	alpha := r.link(keys[0], demo(0))
	shape(alpha, demo(0), 2, 0, 1)
	if _, err := os.Stat(vote); err != nil {
		t.Errorf("the vote for the absent server's volume: %v", err)
	}
	replaced := demo(0)
	replaced.Servers = 0b1001
	shape(alpha, replaced, 1, 0, 3)
	if _, err := os.Stat(vote); err == nil {
		t.Error("the vote of a volume that nobody has is still there")
	}
	isAlive(t, r.link(keys[2], replaced))
}

func TestWhatEndsALink(t *testing.T) {
	r := newRig(t, Config{})
	token := must(r.Folder.Token("shop"))
	otherID, tooMany := demo(0), demo()
	otherID.Witness = 5
	for v := range uint16(link.MaxVolumes + 1) {
		tooMany.Volumes = append(tooMany.Volumes, link.Volume{Number: v})
	}
	for name, frame := range map[string][]byte{
		"data of a volume": frameOf(link.Data, &wire.Packet{Code: wire.PData, DataLen: 4096}),
		"no packet":        link.AppendFrame(nil, link.Control, []byte("GET / HTTP/1.1\r\n")),
		"a huge frame":     {0, 0xff, 0xff},
		"no description":   link.AppendFrame(nil, link.Message, []byte("[")),
		"another node-id":  link.MessageFrame(otherID),
		"too many volumes": link.MessageFrame(tooMany),
	} {
		t.Run(name, func(t *testing.T) {
			c := r.link(token.NewKeys(0)[0], demo(0))
			c.Write(frame)
			awaitEnd(t, c)
		})
	}
}

func TestServerThatReadsNothingLosesItsLink(t *testing.T) {
	ours, theirs := net.Pipe()
	c := newSession(link.ID{}, ours, ours)
	for range maxUnsent {
		c.send(wire.Control, &wire.Packet{Code: wire.PPingAck})
	}
	if _, err := theirs.Read(make([]byte, 1)); err != io.EOF || len(c.unsent) > maxUnsent+100 {
		t.Errorf("%d bytes wait, and the server reads: %v", len(c.unsent), err)
	}
}

func TestStrangersPushOutOnlyEachOther(t *testing.T) {
	const limit = 8
	r := newRig(t, Config{}, func(w *Witness) { w.admission.limit = limit })
	token := must(r.Folder.Token("shop"))
	kept := r.link(token.NewKeys(0)[0], demo(0))
	isAlive(t, kept)
	before := filesIn(string(r.Folder))

	// This server has proved its key, and is slow with its hello.
	slow := must(link.AuthenticateToWitness(r.dial(), token.NewKeys(0)[0]))
	var strangers []net.Conn
	for i := range 10 * limit {
		c := r.dial()
		c.Write([]byte([]string{"", "urbdw", "urbdwit1" + strings.Repeat("x", 17)}[i%3]))
		strangers = append(strangers, c)
	}
	for _, c := range strangers[:len(strangers)-limit] {
		awaitEnd(t, c)
	}
	var answer link.Welcome
	slow.Write(link.MessageFrame(link.Hello{Intent: link.IntentCheck}))
	if err := errors.Join(link.ReadMessage(slow, &answer), link.Check(t.Context(), r.address, token)); err != nil {
		t.Errorf("a server among strangers: %v", err)
	}
	isAlive(t, kept)
	if after := filesIn(string(r.Folder)); !slices.Equal(before, after) {
		t.Errorf("the folder had %v, and has %v", before, after)
	}
}

// fromAddress is a connection that only knows where it is from.
type fromAddress struct {
	net.Conn
	address  string
	isClosed bool
}

func (c *fromAddress) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c.address), 1))
}

func (c *fromAddress) Close() error {
	c.isClosed = true
	return nil
}

func TestLobbyCountsANetworkOfIPv6AsOne(t *testing.T) {
	l := admissionQueue{limit: 4, groups: map[groupKey]*callerGroup{}}
	first := &fromAddress{address: "192.0.2.1"}
	seat := l.enter(first)
	for i := range 100 {
		l.promote(l.enter(&fromAddress{address: fmt.Sprintf("2001:db8::%d", i)}))
	}
	if first.isClosed || len(l.callers) != 4 {
		t.Errorf("the first caller is closed: %v. The lobby has %d callers", first.isClosed, len(l.callers))
	}
	l.leave(seat)
	l.leave(seat)
	if len(l.callers) != 3 || len(l.groups) != 1 {
		t.Errorf("%d callers in %d parties are left", len(l.callers), len(l.groups))
	}
}

func TestSiteThatFloodsWaitsAlone(t *testing.T) {
	r := newRig(t, Config{})
	loud, quiet := must(r.Folder.Token("loud")), must(r.Folder.Token("quiet"))
	r.link(loud.NewKeys(0)[0], demo(0))
	s := r.site(loud.Site())
	go s.throttle(3600 * packetsPerVolume * DefaultSiteLimit)
	eventually(t, "the debt", s.isThrottled)
	if _, err := tryLink(r.dial(), loud.NewKeys(0)[0], demo(0)); err == nil {
		t.Error("the site has got another link")
	}
	isAlive(t, r.link(quiet.NewKeys(0)[0], demo(0)))
}

// The witness calls a server back at the address from which it has come, and at no other address that it names.
func TestWitnessCallsBack(t *testing.T) {
	r := newRig(t, Config{})
	keys := must(r.Folder.Token("shop")).NewKeys(0, 1)
	ln := must(net.Listen("tcp", "127.0.0.1:0")).(*net.TCPListener)
	defer ln.Close()
	desc, elsewhere := demo(0), demo(0)
	desc.Address = ln.Addr().(*net.TCPAddr).AddrPort()
	elsewhere.Address = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), desc.Address.Port())
	r.link(keys[1], elsewhere)
	r.link(keys[0], desc)
	r.stop()

	r = newRig(t, r.Config)
	if dialed := r.site(keys[0].Site).resource(keys[0].Resource).linkSummary.Load().absent; !slices.Equal(dialed, []string{ln.Addr().String()}) {
		t.Errorf("the witness dials %v", dialed)
	}
	ln.SetDeadline(time.Now().Add(timeout))
	c := must(ln.Accept())
	defer c.Close()
	c.SetDeadline(time.Now().Add(timeout))
	if opening := must(io.ReadAll(io.LimitReader(c, 8))); string(opening) != link.CallMagic {
		t.Fatalf("the call begins with %q", opening)
	}
	isAlive(t, must(tryLink(c, keys[0], desc)))
}
