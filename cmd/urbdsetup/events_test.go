package main

import (
	"bufio"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

func TestEventsNow(t *testing.T) {
	r := sample()
	secondVolume(&r)
	serve(t, r)
	golden(t, "events2-now.txt", ok(t, "events2", "--now"))
	golden(t, "events2-now-statistics.txt", ok(t, "events2", "--now", "--statistics", "some-resource"))
	golden(t, "events2-now-full.txt", ok(t, "events2", "--now", "--full", "--statistics"))
	golden(t, "events2-now-diff.txt", ok(t, "events2", "--now", "--diff"))
	if out := ok(t, "events2", "--now", "nothing"); out != "exists -\n" {
		t.Errorf("%q", out)
	}
}

func TestEventsTimestamps(t *testing.T) {
	serve(t)
	out := ok(t, "events2", "--now", "--timestamps")
	if !regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}[+-]\d\d:\d\d exists -\n$`).MatchString(out) {
		t.Errorf("%q", out)
	}
}

// listener is an events2 that runs beside the test.
type listener struct {
	t     *testing.T
	in    *io.PipeWriter
	lines chan string
	code  chan int
}

// listen starts events2 and reads up to exists -. It dials here because only the
// test's own thread is in the daemon's network namespace.
func listen(t *testing.T, args ...string) *listener {
	t.Helper()
	in, feed := io.Pipe()
	out, w := io.Pipe()
	l := &listener{t: t, in: feed, lines: make(chan string, 1000), code: make(chan int, 1)}
	cmd := findCommand("events2")
	c, err := parseCall(cmd, args)
	if err != nil {
		t.Fatal(err)
	}
	tl := &tool{name: "drbdsetup", in: in, out: w, err: w}
	if tl.client, err = netlink.Dial(); err != nil {
		t.Fatal(err)
	}
	go func() {
		l.code <- cmd.run(tl, c)
		_ = w.Close()
	}()
	go func() {
		for sc := bufio.NewScanner(out); sc.Scan(); {
			l.lines <- sc.Text()
		}
		close(l.lines)
	}()
	for l.next() != "exists -" {
	}
	return l
}

func (l *listener) next() string {
	l.t.Helper()
	select {
	case s, open := <-l.lines:
		if !open {
			l.t.Fatal("the stream has ended")
		}
		return s
	case <-time.After(30 * time.Second):
		l.t.Fatal("no line for 30 s")
		return ""
	}
}

// want reads as many lines as are wanted and compares.
func (l *listener) want(lines ...string) {
	l.t.Helper()
	for _, w := range lines {
		if got := l.next(); got != w {
			l.t.Errorf("got  %s\nwant %s", got, w)
		}
	}
}

func (l *listener) end(code int) {
	l.t.Helper()
	select {
	case got := <-l.code:
		if got != code {
			l.t.Errorf("exit code %d, want %d", got, code)
		}
	case <-time.After(30 * time.Second):
		l.t.Fatal("does not end")
	}
}

// TestEventsLive follows a resource from its creation to its end.
func TestEventsLive(t *testing.T) {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	l := listen(t, "--poll")
	do := func(line string) { ok(t, strings.Fields(line)...) }

	do("new-resource r0 0")
	l.want("create resource name:r0 role:Secondary suspended:no force-io-failures:no may_promote:no promotion_score:0")
	do("new-minor r0 1 0")
	l.want("create device name:r0 volume:0 minor:1 backing_dev:none disk:Diskless client:no open:no quorum:yes")
	do("new-peer r0 1 --_name=beta")
	l.want("create connection name:r0 peer-node-id:1 conn-name:beta connection:StandAlone role:Unknown",
		"create peer-device name:r0 peer-node-id:1 conn-name:beta volume:0 replication:Off peer-disk:DUnknown peer-client:no resync-suspended:no")
}

func TestEventsFollow(t *testing.T) {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	for _, line := range []string{"new-resource r0 0", "new-minor r0 1 0", "new-peer r0 1 --_name=beta"} {
		ok(t, strings.Fields(line)...)
	}
	l := listen(t, "--poll", "r0")
	do := func(line string) { ok(t, strings.Fields(line)...) }
	do("new-resource other 0") // not ours to print
	do("new-path r0 1 ipv6:[fd00::1]:7789 ipv6:[fd00::2]:7789")
	l.want("create path name:r0 peer-node-id:1 conn-name:beta local:ipv6:[fd00::1]:7789 peer:ipv6:[fd00::2]:7789 established:no")
	do("attach 1 /dev/vg/r0 /dev/vg/r0 internal")
	l.want("change device name:r0 volume:0 minor:1 backing_dev:/dev/vg/r0 disk:Inconsistent client:no open:no quorum:yes")
	do("new-current-uuid 1 --clear-bitmap")
	l.want("change resource name:r0 may_promote:yes promotion_score:10101",
		"change device name:r0 volume:0 minor:1 backing_dev:/dev/vg/r0 disk:UpToDate client:no open:no quorum:yes")
	do("connect r0 1")
	l.want("change connection name:r0 peer-node-id:1 conn-name:beta connection:Connecting")
	peer := func(change func(*control.Connection, *control.PeerDevice)) {
		f.Set(func(tree *[]control.Resource) {
			c := &control.FindResource(*tree, "r0").Connections[0]
			change(c, &c.PeerDevices[0])
		})
	}
	peer(func(c *control.Connection, pd *control.PeerDevice) {
		c.Info.State, c.Info.Role, c.Paths[0].Established = genl.Connected, genl.RoleSecondary, true
		pd.Info.ReplState, pd.Info.DiskState = genl.SyncSource, genl.Inconsistent
		pd.Stats.RSTotal, pd.Stats.OutOfSync = 1000, 1000
	})
	l.want("change connection name:r0 peer-node-id:1 conn-name:beta connection:Connected role:Secondary",
		"change peer-device name:r0 peer-node-id:1 conn-name:beta volume:0 replication:SyncSource peer-disk:Inconsistent peer-client:no done:0.00",
		"change path name:r0 peer-node-id:1 conn-name:beta local:ipv6:[fd00::1]:7789 peer:ipv6:[fd00::2]:7789 established:yes")
	peer(func(_ *control.Connection, pd *control.PeerDevice) { pd.Stats.OutOfSync = 250 })
	l.want("change peer-device name:r0 peer-node-id:1 conn-name:beta volume:0 done:75.00")
	peer(func(_ *control.Connection, pd *control.PeerDevice) {
		pd.Info.ReplState, pd.Info.DiskState, pd.Stats = genl.Established, genl.UpToDate, genl.PeerDeviceStatistics{}
	})
	l.want("change resource name:r0 may_promote:yes promotion_score:10102",
		"change peer-device name:r0 peer-node-id:1 conn-name:beta volume:0 replication:Established peer-disk:UpToDate peer-client:no")
	do("primary r0")
	l.want("change resource name:r0 role:Primary may_promote:no promotion_score:10102")

	id := genl.Named("r0")
	id.Volume, id.PeerNodeID, id.ConnName = 0, 1, "beta"
	f.Notify(control.Event{Type: genl.NotifyCall, Object: control.ObjectHelper, ID: id, Minor: 1, Helper: genl.HelperInfo{Name: "before-resync-target"}})
	f.Notify(control.Event{Type: genl.NotifyResponse, Object: control.ObjectHelper, ID: genl.Named("r0"), Minor: genl.NoMinor,
		Helper: genl.HelperInfo{Name: "fence-peer", Status: 1024}})
	l.want("call helper name:r0 peer-node-id:1 conn-name:beta volume:0 minor:1 helper:before-resync-target",
		"response helper name:r0 helper:fence-peer status:1024")

	do("del-peer r0 1")
	l.want("change connection name:r0 peer-node-id:1 conn-name:beta connection:StandAlone role:Unknown",
		"change peer-device name:r0 peer-node-id:1 conn-name:beta volume:0 replication:Off",
		"change resource name:r0 may_promote:no promotion_score:10101",
		"destroy path name:r0 peer-node-id:1 conn-name:beta local:ipv6:[fd00::1]:7789 peer:ipv6:[fd00::2]:7789",
		"destroy peer-device name:r0 peer-node-id:1 conn-name:beta volume:0",
		"destroy connection name:r0 peer-node-id:1 conn-name:beta")
	do("down r0")
	l.want("change resource name:r0 role:Secondary may_promote:yes promotion_score:10101",
		"change resource name:r0 may_promote:no promotion_score:0",
		"change device name:r0 volume:0 minor:1 backing_dev:none disk:Diskless client:no open:no quorum:yes",
		"destroy device name:r0 volume:0",
		"destroy resource name:r0")
	_ = l.in.Close()
	l.end(0)
}

// TestEventsInDetail: what --full repeats, --diff compares and --color paints.
func TestEventsInDetail(t *testing.T) {
	change := func(r *control.Resource) {
		r.Info.Role, r.Devices[0].Info.DiskState = genl.RolePrimary, genl.Inconsistent
		r.Connections[0].PeerDevices[0].Info.DiskState = genl.UpToDate
	}
	for _, c := range []struct {
		flag  string
		lines []string
	}{
		{"--full", []string{"resource .*", "device .* lower-pending:70 al-suspended:no", "peer-device .*"}},
		{"--diff", []string{"resource name:some-resource role:Secondary->Primary may_promote:no->no promotion_score:\\d+->\\d+", "device .* disk:UpToDate->Inconsistent client:no .*", "peer-device .*"}},
		{"--color=always", []string{"resource .* role:\x1b\\[1;36mPrimary\x1b\\[0m .*", "device .* disk:\x1b\\[1;31mInconsistent\x1b\\[0m .*", "peer-device .* peer-disk:\x1b\\[32mUpToDate\x1b\\[0m .*"}},
	} {
		f := serve(t, sample())
		l := listen(t, c.flag)
		f.Set(func(tree *[]control.Resource) { change(&(*tree)[0]) })
		for _, want := range c.lines {
			if got := l.next(); !regexp.MustCompile("^change " + want + "$").MatchString(got) {
				t.Errorf("%s: %q, want %s", c.flag, got, want)
			}
		}
	}
}

// A resync without marked blocks changes no statistics. Its first line has them all the same.
func TestEventsOfAnEmptyResync(t *testing.T) {
	for _, repl := range []genl.Repl{genl.SyncSource, genl.SyncTarget} {
		r := sample()
		r.Connections[0].PeerDevices[0].Info.ReplState = genl.Established
		f := serve(t, r)
		l := listen(t, "--statistics")
		f.Set(func(tree *[]control.Resource) { (*tree)[0].Connections[0].PeerDevices[0].Info.ReplState = repl })
		want := regexp.MustCompile(`^change peer-device .* replication:` + repl.String() + ` .*out-of-sync:\d+`)
		if got := l.next(); !want.MatchString(got) {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}

// TestEventsRename: the name changes, the filter goes with it.
func TestEventsRename(t *testing.T) {
	f := serve(t, sample())
	l := listen(t, "some-resource")
	f.Set(func(tree *[]control.Resource) {}) // nothing
	f.Notify(control.Event{Type: genl.NotifyRename, Object: control.ObjectResource, ID: genl.Named("some-resource"), Minor: genl.NoMinor, NewName: "new"})
	l.want("rename resource name:some-resource new_name:new")
	r := sample()
	r.Name, r.Info.Role = "new", genl.RolePrimary
	f.Notify(control.ResourceEvent(genl.NotifyChange, &r))
	l.want("change resource name:new role:Primary")
}

// TestEventsPoll: n on standard input asks again; only differences are printed,
// here of statistics that no event announced.
func TestEventsPoll(t *testing.T) {
	f := serve(t, sample())
	l := listen(t, "--poll", "--statistics")
	f.Set(func(tree *[]control.Resource) { (*tree)[0].Devices[0].Stats.Read = 2000 })
	if _, err := io.WriteString(l.in, "n\nn\n"); err != nil {
		t.Fatal(err)
	}
	l.want("change device name:some-resource volume:0 minor:1000 size:5 read:1000 written:15 al-writes:40 bm-writes:50 upper-pending:60 lower-pending:70")
	f.Set(func(tree *[]control.Resource) { *tree = nil })
	l.want("destroy path name:some-resource peer-node-id:1 conn-name:some-peer local:ipv4:1.2.3.4:7789 peer:ipv4:5.6.7.8:7790",
		"destroy peer-device name:some-resource peer-node-id:1 conn-name:some-peer volume:0",
		"destroy connection name:some-resource peer-node-id:1 conn-name:some-peer",
		"destroy device name:some-resource volume:0",
		"destroy resource name:some-resource")
	if _, err := io.WriteString(l.in, "q"); err != nil {
		t.Fatal(err)
	}
	l.end(0)
}

// stalling is a daemon whose state takes until goOn is closed, while it stalls.
type stalling struct {
	*controltest.Fake
	stalls      atomic.Bool
	asked, goOn chan struct{}
}

func (s *stalling) Snapshot() []control.Resource {
	if s.stalls.Load() {
		s.asked <- struct{}{}
		<-s.goOn
	}
	return s.Fake.Snapshot()
}

// Polls that come faster than the daemon answers neither begin the question anew, nor pile up there.
func TestEventsPollOfASlowDaemon(t *testing.T) {
	const polls = 2000
	f := &stalling{Fake: &controltest.Fake{}, asked: make(chan struct{}, polls), goOn: make(chan struct{})}
	controltest.Isolate(t)
	daemon, ended := control.New(f, func(err error) { t.Error(err) }), make(chan error)
	if err := daemon.Listen(); err != nil {
		t.Fatal(err)
	}
	go func() { ended <- daemon.Serve(t.Context()) }()
	t.Cleanup(func() { <-ended })
	f.Set(func(tree *[]control.Resource) { *tree = []control.Resource{sample()} })
	l := listen(t, "--poll", "--statistics")
	f.Set(func(tree *[]control.Resource) { (*tree)[0].Devices[0].Stats.Read = 2000 })
	f.stalls.Store(true)
	for i := range polls {
		if _, err := io.WriteString(l.in, "n"); err != nil {
			t.Error(err)
		}
		if i == 0 {
			<-f.asked
		}
	}
	if n := len(f.asked); n > 1 { // an event that came with the first poll may cost one
		t.Errorf("the daemon was asked %d times more before it answered", n)
	}
	close(f.goOn)
	if line := l.next(); !strings.Contains(line, " read:1000 ") {
		t.Error(line)
	}
	if err := l.in.Close(); err != nil {
		t.Fatal(err)
	}
	l.end(0)
}

// TestEventsSurviveAFlood: more events than the receive buffer holds are not lost
// silently: the stream catches up with what is true at the end.
func TestEventsSurviveAFlood(t *testing.T) {
	f := serve(t, sample())
	l := listen(t, "--rcvbuf", "1")
	role := genl.RoleSecondary
	for range 5000 {
		role = genl.RolePrimary + genl.RoleSecondary - role
		f.Set(func(tree *[]control.Resource) { (*tree)[0].Info.Role = role })
	}
	f.Set(func(tree *[]control.Resource) { (*tree)[0].Info.Susp = true })
	told := false
	for line := ""; !strings.Contains(line, "suspended:user"); {
		line = l.next()
		told = told || strings.Contains(line, "events were lost: they were not read in time")
	}
	if !told {
		t.Error("the listener was not told that it missed events")
	}
}

// TestEventsOfTransientStates: every state is printed, but may_promote is not offered in one that
// the daemon has already left. A loss in the daemon is reported, too.
func TestEventsOfTransientStates(t *testing.T) {
	r := sample()
	r.Connections, r.Devices[0].Info.DiskState = nil, genl.Attaching
	f := serve(t, r)
	l := listen(t)
	tell := func(disk genl.Disk, transient, lost bool) {
		d := r.Devices[0]
		d.Info.DiskState = disk
		e := control.DeviceEvent(genl.NotifyChange, &r, &d)
		e.Transient, e.Lost = transient, lost
		f.Notify(e)
	}
	tell(genl.UpToDate, true, false)
	tell(genl.Outdated, false, false)
	tell(genl.UpToDate, false, true)
	for _, want := range []string{"disk:UpToDate", "disk:Outdated", "events were lost", "may_promote:yes", "disk:UpToDate"} {
		if got := l.next(); !strings.Contains(got, want) {
			t.Errorf("got %q, want a line with %q", got, want)
		}
	}
}

func TestPromotion(t *testing.T) {
	plain := func() *control.Resource {
		r := sample()
		r.Connections[0].Info.Role = genl.RoleSecondary
		r.Connections[0].PeerDevices[0].Info = genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.UpToDate}
		return &r
	}
	for _, c := range []struct {
		what   string
		change func(*control.Resource)
		want   client.Promotion
	}{
		{"both up to date", func(*control.Resource) {}, client.Promotion{May: true, Score: 10102}},
		{"peer is Primary", func(r *control.Resource) { r.Connections[0].Info.Role = genl.RolePrimary }, client.Promotion{May: false, Score: 10102}},
		{"no device", func(r *control.Resource) { r.Devices = nil }, client.Promotion{}},
		{"failing I/O", func(r *control.Resource) { r.Info.FailIO = true }, client.Promotion{}},
		{"no quorum", func(r *control.Resource) { r.Devices[0].Info.HasQuorum = false }, client.Promotion{}},
		{"alone", func(r *control.Resource) { r.Connections = nil }, client.Promotion{May: true, Score: 10101}},
		{"two volumes alone", func(r *control.Resource) { secondVolume(r); r.Connections = nil }, client.Promotion{May: true, Score: 10201}},
		{"outdated here", func(r *control.Resource) { r.Devices[0].Info.DiskState = genl.Outdated }, client.Promotion{May: false, Score: 1}},
		{"diskless, stable peer", func(r *control.Resource) {
			r.Devices[0].Info.DiskState = genl.Diskless
			r.Connections[0].PeerDevices[0].Stats.UUIDFlags = genl.UUIDFlagStable
		}, client.Promotion{May: true, Score: 1}},
		{"nobody up to date", func(r *control.Resource) { r.Devices[0].Info.DiskState = genl.Consistent; r.Connections = nil }, client.Promotion{}},
	} {
		r := plain()
		c.change(r)
		if got := client.PromotionOf(r); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
}

func TestWait(t *testing.T) {
	f := serve(t, sample())
	if code, _, err := run("", "wait-connect-resource", "some-resource"); code != 0 || err != "" {
		t.Errorf("SyncSource is connected: %d %s", code, err)
	}
	if code, _, _ := run("", "wait-sync-volume", "some-resource", "1", "0", "--wfc-timeout=1"); code != 5 {
		t.Errorf("SyncSource is not synced: exit code %d, want 5", code)
	}
	if code, _, err := run("", "wait-sync-resource", "nothing"); code != 10 || err != "nothing: No such resource\n" {
		t.Errorf("%d %q", code, err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.Set(func(tree *[]control.Resource) {
			(*tree)[0].Connections[0].PeerDevices[0].Info.ReplState = genl.Established
		})
	}()
	if code, _, err := run("", "wait-sync-connection", "some-resource", "1", "--wfc-timeout", "20"); code != 0 {
		t.Errorf("%d %s", code, err)
	}
	<-done
	f.Set(func(tree *[]control.Resource) {
		c := &(*tree)[0].Connections[0]
		c.Info.State, c.PeerDevices[0].Info.ReplState = genl.StandAlone, genl.Off
	})
	if code, _, err := run("", "wait-connect-resource", "some-resource"); code != 0 || err != "" {
		t.Errorf("a StandAlone connection is not waited for: %d %s", code, err)
	}
	code, _, err := run("", "wait-connect-resource", "some-resource", "--wait-after-sb=yes", "-t", "1")
	if code != 5 || !strings.Contains(err, "configured to wait") {
		t.Errorf("--wait-after-sb: %d %q", code, err)
	}
}

// TestEveryEventLineParses: what LINSTOR splits, blanks and first colons.
func TestEveryEventLineParses(t *testing.T) {
	r := sample()
	serve(t, r)
	for line := range strings.Lines(ok(t, "events2", "--now", "--full", "--statistics")) {
		words := strings.Fields(line)
		if !slices.Contains([]string{"exists"}, words[0]) {
			t.Errorf("action of %q", line)
		}
		for _, w := range words[2:] {
			if k, v, found := strings.Cut(w, ":"); !found || k == "" || v == "" {
				t.Errorf("word %q of %q", w, line)
			}
		}
	}
}
