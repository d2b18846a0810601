package ecosystem

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// What LINSTOR's controller chooses for a resource.
const (
	minor   = 1000
	dayZero = "1A2B3C4D5E6F7080"
	dayOne  = "90A1B2C3D4E5F600"
	resFile = "/run/linstor.d/r0.res"
)

// linstor plays the satellites of a cluster: their files and commands, in their order.
type linstor struct {
	t          *testing.T
	satellites []*satellite
	thin       bool   // of the storage pool: new disks read as zeroes
	net, disk  string // options from properties
}

type satellite struct {
	*native.Node
	id           int
	lower        *lab.Disk
	member, disk bool
	events       *lab.Proc
}

func newLinstor(t *testing.T, thin bool) *linstor {
	l := &linstor{t: t, thin: thin}
	c := cluster(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Spare: 1, DiskMB: 16, Down: true})
	for id, n := range c.Nodes {
		n.Run("mkdir", "/run/linstor.d")
		n.WriteFile("/etc/urbd.conf", `global { usage-count no; udev-always-use-vnr; } include "/run/linstor.d/*.res";`)
		l.satellites = append(l.satellites, &satellite{Node: n, id: id, lower: n.Disk(1), events: n.Start("events", "drbdsetup", "events2", "all")})
	}
	return l
}

func (l *linstor) members() []*satellite {
	return slices.DeleteFunc(slices.Clone(l.satellites), func(s *satellite) bool { return !s.member })
}

// file is the resource as one node gets it: with its own disk and connections alone.
func (l *linstor) file(own *satellite) string {
	var b strings.Builder
	quorum := "quorum off;"
	if len(l.members()) > 2 {
		quorum = "quorum majority; on-no-quorum io-error;"
	}
	fmt.Fprintf(&b, `resource "r0" { options { %s }
		net { cram-hmac-alg sha1; shared-secret "a+b/c"; verify-alg "crct10dif"; connect-int 1; ping-timeout 100; %s }`, quorum, l.net)
	for _, s := range l.members() {
		disk := "none"
		if s.disk && s == own {
			disk = s.lower.Path
		} else if s.disk {
			disk = "/dev/drbd/this/is/not/used"
		}
		fmt.Fprintf(&b, `
			on %q { volume 0 { disk %s; disk { discard-zeroes-if-aligned yes; rs-discard-granularity 65536; block-size 512; %s }
			meta-disk internal; device minor %d; } node-id %d; }`, s.Name, disk, l.disk, minor, s.id)
		if s != own {
			fmt.Fprintf(&b, "\nconnection { host %q address ipv4 %s:7000; host %q address ipv4 %s:7000; }", own.Name, own.Addr, s.Name, s.Addr)
		}
	}
	return b.String() + "}\n"
}

func (l *linstor) writeFile(s *satellite) {
	l.t.Helper()
	s.Run("sh", "-c", `echo "$1" >`+resFile+"_tmp", "sh", l.file(s))
	s.Run("drbdadm", "--config-to-test", resFile+"_tmp", "--config-to-exclude", resFile, "sh-nop")
	s.Run("mv", resFile+"_tmp", resFile)
}

// createMetaData gives the first disk a generation after day zero, and further thin ones that day's.
func (l *linstor) createMetaData(s *satellite, first bool) {
	l.t.Helper()
	probe := []string{"drbdmeta", "1000", "v09", s.lower.Path, "internal", "get-gi", "--node-id", "0", "--force"}
	if o := s.Fails(probe...); o.Status != 255 && o.Status != 1 {
		l.t.Fatalf("status %d passes for meta data that are there", o.Status)
	}
	l.writeFile(s)
	s.Run("drbdadm", "-vvv", "--max-peers", "7", "--bitmap-block-size", "4096", "--", "--force", "create-md", "r0/0")
	s.Run(probe...)
	own, others := dayZero+"::::1:1", dayZero+":::::"
	if first {
		own, others = dayOne+":"+dayZero+":::1:1", ":"+dayZero+"::::"
	} else if !l.thin {
		return
	}
	for id := range 32 {
		gi := others
		if id == s.id {
			gi = own
		}
		s.Run("drbdmeta", "--force", "--node-id", strconv.Itoa(id), "1000", "v09", s.lower.Path, "internal", "set-gi", gi)
	}
}

// create places the resource on the first two nodes.
func (l *linstor) create() (a, b, spare *satellite) {
	l.t.Helper()
	a, b, spare = l.satellites[0], l.satellites[1], l.satellites[2]
	a.member, a.disk, b.member, b.disk = true, true, true, true
	l.createMetaData(a, true)
	l.createMetaData(b, false)
	l.adjust()
	return a, b, spare
}

// adjust brings all members to what the controller wants. Nothing is left to adjust after it.
func (l *linstor) adjust() {
	l.t.Helper()
	for _, s := range l.members() {
		l.writeFile(s)
		if strings.TrimSpace(s.Run("drbdadm", "sh-list-adjustable", "all")) == "r0" {
			s.Run("drbdadm", "-vvv", "adjust", "r0")
		}
	}
	l.ready()
	for _, s := range l.members() {
		if s.Run("drbdadm", "sh-list-adjustable", "all") != "" {
			l.t.Fatalf("%s would be adjusted again and again:\n%s", s.Name, s.Run("drbdadm", "-d", "adjust", "r0"))
		}
	}
}

// ready waits until each member sees each disk as it is meant to be.
func (l *linstor) ready() {
	l.t.Helper()
	state := map[bool]string{true: "UpToDate", false: "Diskless"}
	for _, s := range l.members() {
		s.Await("ready", func(st *native.Status) bool {
			for _, other := range l.members() {
				p := st.Peers[other.Name]
				if other != s && (p == nil || p.Volumes["0"].Disk != state[other.disk] || p.Volumes["0"].Replication != "Established") {
					return false
				}
			}
			return st.Disks["0"] == state[s.disk]
		})
	}
}

// grow extends the lower disks, then the volume from one node.
func (l *linstor) grow(by *satellite, mb int, wantKiB int) {
	l.t.Helper()
	for _, s := range l.members() {
		if s.disk {
			s.lower.Grow(mb, 0)
		}
	}
	by.Run("drbdsetup", "wait-connect-resource", "--wait-after-sb=yes", "--wfc-timeout=10", "r0")
	if l.thin {
		by.Run("drbdadm", "-vvv", "--", "--assume-clean", "resize", "r0/0")
	} else {
		by.Run("drbdadm", "-vvv", "resize", "r0/0")
	}
	l.sizeIs(wantKiB)
	l.adjust()
}

func (l *linstor) sizeIs(kib int) {
	l.t.Helper()
	for _, s := range l.members() {
		says(l.t, s.Node, strconv.Itoa(2*kib), true, "/usr/share/urbd-drbd/linstor/cat", "/sys/block/drbd1000/size")
	}
}

// remove takes a node out of the resource.
func (l *linstor) remove(gone *satellite) {
	l.t.Helper()
	gone.member = false
	gone.Run("drbdsetup", "down", "r0")
	gone.Run("rm", resFile)
	gone.Fails("drbdsetup", "status", "r0")
	lab.Eventually(l.t, timeout, "events of "+gone.Name, func() error { return allDestroyed(gone.events.Log()) })
	for _, s := range l.members() {
		s.Run("drbdsetup", "del-peer", "r0", strconv.Itoa(gone.id))
		if s.disk {
			s.Run("drbdsetup", "forget-peer", "r0", strconv.Itoa(gone.id))
		}
	}
	l.adjust()
}

// allDestroyed reads events as strictly as a satellite does: each is about something that was
// created before, within something that still exists.
func allDestroyed(events string) error {
	there := map[string]bool{"": true}
	for line := range strings.Lines(events) {
		verb, object, f := event(line)
		if !slices.Contains([]string{"exists", "create", "change", "destroy", "call", "response"}, verb) {
			return fmt.Errorf("no event: %s", line)
		}
		var key, within string
		switch connection := f["name"] + ":" + f["conn-name"]; object {
		case "resource":
			key = f["name"]
		case "device":
			key, within = f["name"]+"/"+f["volume"], f["name"]
		case "connection":
			key, within = connection, f["name"]
		case "peer-device":
			key, within = connection+"/"+f["volume"], connection
		default:
			continue
		}
		if fresh := verb == "create" || verb == "exists"; !there[within] || there[key] == fresh {
			return fmt.Errorf("out of order: %sin\n%s", line, events)
		}
		there[key] = true
		if verb == "destroy" {
			delete(there, key)
		}
	}
	if len(there) > 1 || !strings.Contains(events, "destroy resource") {
		return fmt.Errorf("not destroyed: %v", there)
	}
	return nil
}

// event splits a line of events2.
func event(line string) (verb, object string, fields map[string]string) {
	verb, line, _ = strings.Cut(line, " ")
	object, line, _ = strings.Cut(line, " ")
	fields = map[string]string{}
	for word := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(word, ":")
		fields[name] = value
	}
	return verb, object, fields
}
