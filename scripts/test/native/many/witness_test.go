package many

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/witness"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const witnessIP = "10.77.0.200"

// BenchmarkWitness measures one witness for 500 resources of ten sites, or for as many as URBD_MANY says. Each has a
// Primary, which is first idle, and then reads, writes and flushes every five seconds. Run it with -benchtime 1x.
func BenchmarkWitness(b *testing.B) {
	const mostMiB, mostPercent = 200, 2
	count, _ := strconv.Atoi(os.Getenv(stepsEnv))
	count = cmp.Or(count, 500)
	p := newPair(b, count)
	a, folder := p.nodes[0], witness.Folder(b.TempDir())
	if err := p.AddAddress(witnessIP); err != nil {
		b.Fatal(err)
	}
	text := p.Expand(configWithWitness(b, count, folder))
	far := &node{Node: a.Node, t: b, daemon: p.StartRoot("witness", "urbd", "witness", "--state", string(folder))}
	p.each(func(n *node) {
		n.WriteFile("/etc/urbd.conf", text)
		n.RunFor(10*time.Minute, "urbdadm", "up", "all")
	})
	awaitAll := func(text string, each int) {
		lab.Eventually(b, 5*time.Minute, text, func() error {
			if n := strings.Count(a.Run("urbdsetup", "status"), text); n != each*count {
				return fmt.Errorf("%d of %d", n, each*count)
			}
			return nil
		})
	}
	awaitAll("role:Secondary", 3)
	awaitAll("peer-disk:", 2)
	for i := range count {
		a.Run("urbdsetup", "new-current-uuid", strconv.Itoa(i), "--clear-bitmap")
	}
	for i := range count {
		lab.Eventually(b, time.Minute, "a promotion", func() error {
			_, err := a.Try("urbdsetup", "primary", name(i))
			return err
		})
	}
	measure := func(what string) {
		time.Sleep(idle / 2) // The time before is still felt.
		before := far.processCPU()
		time.Sleep(idle)
		percent := 100 * float64(far.processCPU()-before) / float64(idle)
		b.ReportMetric(percent, "%-of-a-core-"+what)
		b.Logf("%s: %.2f %% of a core, %d MiB", what, percent, far.memory())
		if percent > mostPercent || far.memory() > mostMiB {
			b.Errorf("the goals are %d %% and %d MiB", mostPercent, mostMiB)
		}
	}
	measure("idle")
	stop := a.useAll(count)
	measure("in-use")
	stop()
	b.ReportMetric(float64(far.memory()), "MiB")
	b.ReportMetric(0, "ns/op")
	b.Logf("links that broke: %d", strings.Count(far.daemon.Log(), "a server is gone"))
}

func configWithWitness(b *testing.B, count int, folder witness.Folder) string {
	var text strings.Builder
	resources := strings.SplitAfter(config(count, []string{"options { quorum majority; }"}), "internal; }\n}\n")
	for i, resource := range resources[:count] {
		token, err := folder.Token(fmt.Sprint("site", i%10))
		if err != nil {
			b.Fatal(err)
		}
		fmt.Fprintf(&text, "%son witness { node-id 31; address 0.0.0.0:%d; device minor %d; disk none; }\nconnection-mesh { hosts alpha beta; }\n",
			strings.TrimSuffix(resource, "}\n"), 7000+i, i)
		for id, key := range token.NewKeys(0, 1) {
			fmt.Fprintf(&text, "connection { host %s; host witness; net { witness \"%s:%s\"; shared-secret %q; } }\n",
				[]string{"alpha", "beta"}[id], witnessIP, link.DefaultPort, key)
		}
		text.WriteString("}\n")
	}
	return text.String()
}

// useAll reads, writes and flushes each volume every five seconds, until stop is called.
func (n *node) useAll(count int) (stop func()) {
	const period = 5 * time.Second
	ended := make(chan struct{})
	var users sync.WaitGroup
	for i := range count {
		users.Go(func() {
			c, err := native.Dial(n.Root(fmt.Sprintf("/run/urbd/nbd/%d.sock", i)))
			block := make([]byte, 4096)
			for wait := period * time.Duration(i) / time.Duration(count); err == nil; wait = period {
				select {
				case <-ended:
					_ = c.Close() // All was flushed.
					return
				case <-time.After(wait):
					err = errors.Join(c.Do(native.Read, 0, 0, block), c.Do(native.Write, 0, 0, block), c.Do(native.Flush, 0, 0, nil))
				}
			}
			n.t.Errorf("%s: %v", name(i), err)
		})
	}
	return func() {
		close(ended)
		users.Wait()
	}
}
