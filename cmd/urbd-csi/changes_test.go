package main

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// A siteWitness runs beside the controller, because any node may become a server.
type siteWitness struct {
	t              testing.TB
	state, address string
}

func (s *site) startWitness(port int) siteWitness {
	check(s.t, s.lab.TryRoot("ip", "link", "set", "lo", "up")) // The controller dials the witness at an address of its own.
	w := siteWitness{s.t, filepath.Join(s.dir, fmt.Sprint("witness", port)), fmt.Sprint("10.77.0.200:", port)}
	s.lab.StartRoot(fmt.Sprint("witness", port), "urbd", "witness", "--state", w.state, "--listen", w.address).AwaitLog("token:")
	return w
}

func (w siteWitness) run(args ...string) string {
	text, err := exec.Command("urbd", append([]string{"witness", "--state", w.state}, args...)...).Output()
	check(w.t, err)
	return string(text)
}

// useWitness does what an upgrade of the chart does. w may be nil.
func (s *site) useWitness(w *siteWitness) {
	s.stopController()
	o := s.running.Options
	o.Witness, o.WitnessTokenFile = "", filepath.Join(s.dir, "token")
	if w != nil {
		o.Witness = w.address
		check(s.t, os.WriteFile(o.WitnessTokenFile, []byte(w.run("token", "default")), 0o600))
	}
	s.startController(o)
}

func TestLongWitnesses(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta := s.nodes[0], s.nodes[1]
	first, second := s.startWitness(7701), s.startWitness(7702)
	s.useWitness(&first)
	s.awaitHealth(health.OK)
	c := s.newClaim("data", "ext4", 16*mib).create()
	awaitVoter := func(want *siteWitness) {
		t.Helper()
		s.await("the third vote", func() error {
			for _, w := range []*siteWitness{&first, &second} {
				if has := strings.Contains(w.run("list"), c.id); has != (w == want) {
					return fmt.Errorf("that %s has it is %v", w.address, has)
				}
			}
			return nil
		})
		s.awaitHealth(health.OK)
	}
	awaitVoter(&first)
	c.grow(20 * mib)
	c.startPod(alpha)
	c.write(alpha, "first")

	t.Log("A volume in use follows to another witness, and then to a tie-breaker.")
	s.useWitness(&second)
	awaitVoter(&second)
	c.write(alpha, "second")
	s.useWitness(nil)
	awaitVoter(nil)
	s.awaitHealth(health.OK, "gamma.example without a disk")
	c.write(alpha, "thirdly")
	c.endPod(alpha)
	c.startPod(beta)
	c.expect(beta, "thirdly")
	c.endPod(beta)
	c.delete()
	s.awaitNothingLeft()

	t.Log("A disk that is lost is rebuilt beside the witness, which forgets a deleted volume.")
	s.useWitness(&first)
	s.awaitHealth(health.OK)
	c.create()
	c.startPod(alpha)
	c.write(alpha, "fourth")
	beta.spoilDisk(c.id)
	s.awaitHealth(health.OK, "gamma.example")
	c.endPod(alpha)
	c.startPod(s.nodes[2])
	c.expect(s.nodes[2], "fourth")
	c.endPod(s.nodes[2])
	c.delete()
	s.awaitNothingLeft()
	awaitVoter(nil)
}

func TestLongAddresses(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta, gamma := s.nodes[0], s.nodes[1], s.nodes[2]
	c := s.newClaim("data", "ext4", 16*mib).create()
	c.startPod(alpha)
	move := func(addresses ...string) {
		t.Helper()
		for i, n := range s.nodes {
			if addresses[i] != n.Addr {
				n.Shell("dev=$(ip -o -4 addr show to " + n.Addr + " | cut -d' ' -f2); ip addr flush dev $dev; ip addr add " + addresses[i] + "/24 dev $dev")
			}
			n.Addr = addresses[i]
			s.api.edit(func() { s.api.nodes[i].Address = netip.MustParseAddr(n.Addr) })
		}
		s.await("the new addresses", func() error {
			for _, n := range s.nodes {
				shown, _ := n.Try("urbdsetup", "show", c.id)
				if _, own, _ := strings.Cut(shown, "_this_host ipv4 "); !strings.HasPrefix(own, n.Addr+":") {
					return fmt.Errorf("%s has\n%s", n.Name, shown)
				}
			}
			return nil
		})
		s.awaitHealth(health.OK)
		c.write(alpha, alpha.Addr+beta.Addr)
	}
	t.Log("The Primary gets another address, two nodes exchange theirs, and then all get new ones.")
	move("10.77.0.101", beta.Addr, gamma.Addr)
	move(alpha.Addr, gamma.Addr, beta.Addr)
	move("10.77.0.111", "10.77.0.112", "10.77.0.113")
	c.endPod(alpha)
	c.grow(20 * mib)
	c.startPod(beta)
	c.expect(beta, alpha.Addr+beta.Addr)
	c.endPod(beta)
}

func TestLongNetworkOfItsOwn(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	old := s.newClaim("old", "", 8*mib).create()
	old.startPod(s.nodes[0])
	s.restartController(func(o *controller.Options) { o.Network = netip.MustParsePrefix("10.78.0.0/24") })
	s.awaitHealth(health.Warning, "no address in 10.78.0.0/24")
	for i, n := range s.nodes {
		n.Run("ip", "addr", "add", fmt.Sprintf("10.78.0.%d/24", i+1), "dev", "eth0")
	}
	s.awaitHealth(health.OK)
	s.newClaim("new", "", 8*mib).create()
	s.await("the new addresses", func() error {
		for _, n := range s.nodes {
			if shown, _ := n.Try("urbdsetup", "show"); strings.Contains(shown, "10.77.0.") || strings.Count(shown, "_this_host ipv4 10.78.0.") != 4 {
				return fmt.Errorf("%s has\n%s", n.Name, shown)
			}
		}
		return nil
	})
	s.awaitHealth(health.OK)
	old.write(s.nodes[0], "first")
}

func TestLongWitnessOnANode(t *testing.T) {
	needLong(t)
	for name, lose := range map[string]func(*siteNode, string){"a disk fails": (*siteNode).spoilDisk, "a node is lost": func(n *siteNode, _ string) { n.destroy() }} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 10*time.Second)
			alpha, beta, gamma := s.nodes[0], s.nodes[1], s.nodes[2]
			w := siteWitness{t, filepath.Join(s.dir, "witness"), gamma.Addr + ":7701"}
			gamma.Start("witness", "urbd", "witness", "--state", w.state, "--listen", w.address).AwaitLog("token:")
			s.useWitness(&w)
			c := s.newClaim("data", "ext4", 16*mib).create()
			c.startPod(alpha)
			c.write(alpha, "first")
			lose(beta, c.id)
			c.awaitMembers(func(v *volume.Volume) bool { return v.HasDisk(gamma.kubeName()) && !v.HasWitness() })
			c.write(alpha, "second")
			c.endPod(alpha)
			c.startPod(gamma)
			c.expect(gamma, "second")
		})
	}
}
