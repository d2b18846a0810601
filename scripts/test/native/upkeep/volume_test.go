package upkeep

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// A volume comes and goes in any order of nodes, while an application uses another one and sees no error.
func TestVolumeInAnyOrder(t *testing.T) {
	for policy, orders := range map[string][][]int{"suspend-io": {{0, 1, 2}, {2, 1, 0}}, "io-error": {{0, 2, 1}}} {
		t.Run(policy, func(t *testing.T) {
			c := native.New(t, native.Options{Nodes: three, DiskMB: diskMB, Spare: 1, Disk: fastResync,
				More: "options { quorum majority; on-no-quorum " + policy + "; on-no-data-accessible " + policy + "; }"})
			a := c.Nodes[0]
			adm(a, "primary r0")
			var load native.Load
			load.Start(a, native.Minor(0, 0), 1)
			adjust := func(order []int) {
				for _, i := range order {
					adm(c.Nodes[i], "adjust r0")
					load.Await(t)
				}
			}
			for _, order := range orders {
				c.Configure(func(o *native.Options) { o.Volumes = 2 })
				c.Each(func(n *native.Node) { adm(n, "create-md --force r0/1") })
				adjust(order)
				a.Await("the new volume of both peers", func(s *native.Status) bool {
					for _, p := range s.Peers {
						if p.Volumes["1"].Disk != "Inconsistent" {
							return false
						}
					}
					return true
				})
				adm(a, "new-current-uuid --clear-bitmap r0/1")
				c.InSync()
				load.Await(t)
				c.Configure(func(o *native.Options) { o.Volumes = 1 })
				adjust(order)
			}
			load.End(t)
			if log := a.Daemon().Log(); strings.Contains(log, "quorum-lost") || strings.Contains(log, "pri-on-incon-degr") {
				t.Error("a handler was called as if something had failed")
			}
			c.Compare(&load, a, native.Minor(0, 0))
		})
	}
}

// A node is promoted while it lacks a volume, and gets that volume back with a disk that has missed writes. The
// third node lacks the volume too and never answers, so the attach waits for its whole time.
func TestPrimaryGetsAVolumeBack(t *testing.T) {
	for name, more := range map[string]string{"without quorum": "", "with quorum": "options { quorum majority; }"} {
		t.Run(name, func(t *testing.T) {
			c := native.New(t, native.Options{Nodes: three, DiskMB: diskMB, Volumes: 2, Disk: fastResync, More: more})
			a, b, third := c.Nodes[0], c.Nodes[1], c.Nodes[2]
			removeFrom := func(n *native.Node) {
				c.Configure(func(o *native.Options) { o.Volumes = 1 })
				adm(n, "adjust r0")
				c.Configure(func(o *native.Options) { o.Volumes = 2 })
			}
			removeFrom(b)
			adm(a, "primary r0")
			var load native.Load
			load.Start(a, native.Minor(0, 1), 1)
			load.Await(t)
			load.End(t)
			adm(a, "secondary r0")
			removeFrom(third)
			adm(b, "primary r0")
			adm(b, "adjust r0")
			adm(third, "adjust r0")
			c.InSync()
			c.Compare(&load, b, native.Minor(1, 1))
		})
	}
}

// A volume is added beside a Primary, and a Secondary is made the source of its first resync.
func TestSecondaryFillsANewVolume(t *testing.T) {
	c := native.New(t, native.Options{Nodes: three, DiskMB: diskMB, Spare: 1, Disk: fastResync, More: "options { quorum majority; }"})
	a, b := c.Nodes[0], c.Nodes[1]
	adm(a, "primary r0")
	c.Configure(func(o *native.Options) { o.Volumes = 2 })
	c.Each(func(n *native.Node) {
		adm(n, "create-md --force r0/1")
		adm(n, "adjust r0")
	})
	adm(b, "new-current-uuid --force-resync r0/1")
	c.InSync()
	var load native.Load
	load.Start(a, native.Minor(0, 1), 1)
	load.Await(t)
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 1))
}
