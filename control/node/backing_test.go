package node

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

// Each thing that can be wrong with a backing device leads to DRBD's code for it.
func TestAttachRefused(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	must(t, "new-minor", n.NewMinor(ctx, "r", 101, 1, controltest.NewDeviceConf()))
	blank := filepath.Join(n.dir, "blank")
	if err := os.WriteFile(blank, make([]byte, 4<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	shrunk := newTestNode(t, 0).file
	if err := os.Truncate(shrunk, testSize/2); err != nil {
		t.Fatal(err)
	}
	held := newTestNode(t, 0).file
	f, err := os.Open(held)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	good := newTestNode(t, 0).file
	causes := map[string]state.Cause{blank: state.CauseNoMetaData, shrunk: state.CauseNoMetaData}
	for _, c := range []struct {
		what, data, meta string
		code             genl.RetCode
	}{
		{"no meta data", blank, "", genl.ErrMDInvalid},
		{"of another size", shrunk, "", genl.ErrMDInvalid},
		{"busy", held, "", genl.ErrBdclaimDisk},
		{"neither device nor file", n.dir, "", genl.ErrOpenDisk},
		{"a character device", "/dev/null", "", genl.ErrDiskNotBdev},
		{"missing", n.dir + "/nothing", "", genl.ErrOpenDisk},
		{"meta device missing", good, n.dir + "/nothing", genl.ErrOpenMDDisk},
		{"meta device busy", good, held, genl.ErrBdclaimMDDisk},
		{"meta device no device", good, "/dev/null", genl.ErrMDNotBdev},
	} {
		conf := controltest.NewDiskConf()
		conf.BackingDev, conf.MetaDev, conf.MetaDevIdx = c.data, c.data, genl.MetaInternal
		if c.meta != "" {
			conf.MetaDev, conf.MetaDevIdx = c.meta, genl.MetaFlexExternal
		}
		locks := locksOn(c.data) // The test itself holds the busy device.
		if r := n.Attach(ctx, 101, conf); r.Code != c.code || len(r.Info) != 1 || r.Cause != causes[c.data] {
			t.Errorf("%s: %v %q with cause %d, want %v", c.what, r.Code, r.Info, r.Cause, c.code)
		}
		if locksOn(c.data) != locks {
			t.Errorf("%s: it is held", c.what)
		}
	}
	if d := n.Snapshot()[0].Devices[1]; d.Disk != nil || d.Info.DiskState != genl.Diskless {
		t.Errorf("%+v", d)
	}
}

// locksOn counts the descriptors of this process that hold a lock on the file, as that of an attached disk does.
func locksOn(file string) (n int) {
	want, err := os.Stat(file)
	if err != nil {
		return 0
	}
	fds, _ := os.ReadDir("/proc/self/fd")
	for _, fd := range fds {
		is, err := os.Stat("/proc/self/fd/" + fd.Name())
		info, _ := os.ReadFile("/proc/self/fdinfo/" + fd.Name())
		if err == nil && os.SameFile(is, want) && bytes.Contains(info, []byte("FLOCK")) {
			n++
		}
	}
	return n
}
